// The real client with the real API and store in one process. The node's clock moves only when the test moves it.

import assert from 'node:assert/strict'
import { after, before, type TestContext } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient, type JobOptions, type JobState, type Queue } from '../../../../src/js/client/client.ts'
import type { ApiOptions } from '../../../../src/server/api/options.ts'
import { validMs } from '../../../../src/server/node/services/sessions/local-session.ts'
import { startStoreApi } from '../../api/store-api.ts'
import type { KitSetup } from '../../node/node-kit.ts'

type Api = Awaited<ReturnType<typeof startStoreApi>>

let count = 0

/** Starts one node for the tests of a file, because that takes longer than a test. Each test gets its own queue. */
export function shareNode(): (t: TestContext) => ReturnType<typeof clientOf> {
  const closers: (() => unknown)[] = []
  let api: Api
  before(async () => {
    api = await startApi({ after: (close: () => unknown) => void closers.push(close) } as TestContext)
  })
  after(() => Promise.all(closers.map((close) => close())))
  return (t) => {
    const scene = clientOf(api)
    t.after(() => scene.raft.close())
    return scene
  }
}

export async function startOwnNode(t: TestContext, setup?: KitSetup, options?: Partial<ApiOptions>) {
  let scene: ReturnType<typeof clientOf> | undefined
  // The client must close before the API does.
  t.after(() => scene?.raft.close())
  scene = clientOf(await startApi(t, setup, options))
  return scene
}

/** A worker begins steps only while its session is confirmed, so this node confirms sessions by the real clock. */
async function startApi(...given: Parameters<typeof startStoreApi>): Promise<Api> {
  const api = await startStoreApi(...given)
  const { sessions } = api.kit.node
  const attach = sessions.attach.bind(sessions)
  const confirmations: (() => void)[] = []
  sessions.attach = (id, listener, mustPing) => {
    const send = listener.event
    const confirm = () => send({ type: 'alive', untilMs: performance.now() + validMs })
    listener.event = (event) => (event.type === 'alive' ? confirm() : send(event))
    confirmations.push(confirm)
    attach(id, listener, mustPing)
  }
  const timer = setInterval(() => {
    for (const confirm of confirmations) confirm()
  }, 1000)
  given[0].after(() => clearInterval(timer))
  return api
}

function clientOf({ port, pass, kit }: Api) {
  const errors: Error[] = []
  const onError = (error: unknown) => errors.push(error as Error)
  const raft = createClient({ url: `http://127.0.0.1:${port}`, onError })
  const orders = raft.queue(`orders-${++count}`)
  // A failed attempt pauses its slot, and that pause would not end.
  const queue: Queue = { ...orders, work: (handler, options) => orders.work(handler, { slots: 5, ...options }) }

  /** Adds the job `a`. */
  async function add(options?: JobOptions): Promise<void> {
    await queue.add(null, { id: 'a', minBackoff: 0, ...options })
  }

  /** Waits until the job `a` is in this state. Fails as soon as it has ended in another. */
  function reaches(state: JobState) {
    return until(`the job to be ${state}`, async () => {
      const job = (await queue.get('a')) ?? assert.fail()
      if (job.state === 'failed' || job.state === 'done') assert.equal(job.state, state, String(job.error))
      return job.state === state && job
    })
  }

  /** Ends the earliest wait of the job `a`. */
  async function wake(): Promise<void> {
    await reaches('delayed')
    await queue.update('a', { delay: 0 })
  }

  /** Waits until the job `a` is held. */
  const held = async () => (await reaches('delayed')).held ?? assert.fail('The job is not held')

  const reported = (code: string) => errors.filter((error) => Object(error).code === code).map(({ message }) => message)
  return { raft, queue, kit, pass, errors, reported, add, reaches, wake, held }
}

/** The work of a step that always fails. */
export function failing(message: string): () => Promise<never> {
  return () => Promise.reject(new Error(message))
}
