// The operations whose hops are counted, with the calls that the API makes for them.

import assert from 'node:assert/strict'
import type { JobAttempt } from '../../../src/server/node/contract.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import { storeCommand } from '../coordination/stage.ts'
import { command } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import type { Scene } from '../scene.ts'
import { nodeOf, send, timeoutMs, transaction } from '../year/kit.ts'
import { answerTo, type Begin, openSession } from './kit.ts'

/** Prepares an operation that can be repeated. Its caller is at `from`, and its other party at `to`. */
export type Operation = (scene: Scene, from: Member, to: Member) => Begin

const queue = 'mails'
const add = transaction({ op: 'add', queue, json: '1' })

export function write(scene: Scene, from: Member): Begin {
  return () => answerTo(scene.write(from))
}

export function read(_: Scene, from: Member): Begin {
  return () => answerTo(nodeOf(from).readBarrier('store', timeoutMs))
}

export function call(_: Scene, from: Member): Begin {
  return () => answerTo(nodeOf(from).propose(command(), timeoutMs))
}

export function webhook(_: Scene, from: Member, to: Member): Begin {
  const receiver = to.app ?? to.listener ?? assert.fail('nothing receives commands')
  return () => {
    const { position } = receiver
    void nodeOf(from).propose(command(), timeoutMs)
    return () => receiver.position > position
  }
}

export function step(scene: Scene, from: Member): Begin {
  const takeJob = worker(scene, from)
  send(scene, from, add)
  scene.run(100)
  const { id, token } = takeJob() ?? assert.fail('the job has not started')
  let steps = 0
  return () => {
    const name = `step-${++steps}`
    const conditions = [{ op: 'job', queue, id, token } as const]
    const changes = [{ op: 'update-job', queue, id, meta: [[name, '1']] } as const]
    return answerTo(propose(from, { op: 'transactions', list: [{ conditions, changes }] }))
  }
}

export function jobStart(scene: Scene, from: Member, to: Member): Begin {
  const takeJob = worker(scene, to)
  return () => {
    let hasStarted = false
    void propose(from, add)
    return () => {
      hasStarted ||= takeJob() !== undefined
      return hasStarted
    }
  }
}

export function jobResult(scene: Scene, from: Member, to: Member): Begin {
  const takeJob = worker(scene, to)
  return () => {
    let isDone = false
    void propose(from, add).then(() => {
      const unwatch = nodeOf(from).watchJobs(queue, ({ state }) => {
        isDone = state === 'done'
        if (isDone) unwatch()
      })
    })
    return () => {
      const job = takeJob()
      if (job)
        void propose(to, transaction({ op: 'finish', queue, id: job.id, token: job.token, outcome: 'done', json: '1' }))
      return isDone
    }
  }
}

export function lockHandover(scene: Scene, from: Member, to: Member): Begin {
  const holder = openSession(scene, from, 'holder')
  const waiter = openSession(scene, to, 'waiter')
  const locks = Array.from({ length: 10 }, (_, at) => `lock-${at}`)
  for (const lock of locks) {
    send(scene, from, { op: 'lock', lock, claim: lock, session: holder.session, waits: true })
    send(scene, to, { op: 'lock', lock, claim: lock, session: waiter.session, waits: true })
  }
  return () => {
    const lock = locks.pop() ?? assert.fail('no lock is left')
    void propose(from, { op: 'unlock', lock, claim: lock, session: holder.session })
    return () => waiter.events.some((event) => event.type === 'held' && event.lock === lock)
  }
}

/** Returns a function that gives the job which the worker has got since the last call. */
function worker(scene: Scene, member: Member): () => JobAttempt | undefined {
  const { session, events } = openSession(scene, member, 'worker')
  send(scene, member, { op: 'work', queue, session, slots: 100 })
  return () => events.splice(0).find((event) => event.type === 'job')
}

async function propose(member: Member, tableCommand: TableCommand): Promise<void> {
  const { result } = await nodeOf(member).propose(storeCommand(tableCommand), timeoutMs)
  assert.doesNotMatch(JSON.stringify(result), /"code"/)
}
