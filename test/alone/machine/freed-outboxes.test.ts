// A machine frees its empty outboxes, and measures what it uses of its limits.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineMachine } from '../../../src/js/machine/machine.ts'
import type { Mark } from '../../../src/js/machine/outbox.ts'
import { Log } from './log.ts'

const free = { machine: 'free-outboxes' }

function poster(atomic = false) {
  return defineMachine({
    atomic,
    state: () => ({ seen: new Set([1, 2, 3]) }),
    commands: { post: (_, queue: string, { addJob }) => addJob(queue, 'same') },
  })
}

function endOf(log: Log, queue: string): Mark {
  const { start, jobs } = log.replica.contents?.outboxes.get(queue) ?? assert.fail()
  return { count: start.count + jobs.length, hash: (jobs.at(-1) ?? start).hash }
}

function move(log: Log, queue: string, mark = endOf(log, queue)): Mark {
  log.apply({ machine: 'moving', queue, id: 'a' })
  log.apply({ machine: 'moved', queue, id: 'a', mark })
  return mark
}

test('only the command for it frees outboxes, and it keeps those with jobs', () => {
  const log = new Log(poster())
  for (let day = 0; day < 1000; day++) {
    log.call('post', `q${day}`)
    if (day > 0) move(log, `q${day}`)
  }
  assert.equal(log.call('post', 'new').error, 'command-failed')
  assert.deepEqual(log.apply(free), {})
  assert.equal(log.call('post', 'new').error, undefined)
  assert.deepEqual([log.replica.usage.queues, log.jobs('q0').length], [2, 1])
})

for (const atomic of [false, true]) {
  test(`the mark of a freed outbox drops no later job, also after a restore (atomic: ${atomic})`, () => {
    const log = new Log(poster(atomic))
    log.call('post', 'q')
    const old = move(log, 'q')
    log.apply(free)
    const restored = new Log(poster(atomic), log.snapshot)
    assert.deepEqual(restored.call('post', 'q'), log.call('post', 'q'))
    assert.equal(restored.snapshot, log.snapshot)
    move(restored, 'q', old)
    assert.equal(restored.jobs('q').length, 1)
  })
}

test('the usage has the fullest outbox, and the state of the last snapshot', () => {
  const log = new Log(poster())
  for (const queue of ['a', 'b', 'b']) log.call('post', queue)
  const restored = new Log(poster(), log.snapshot)
  const stateBytes = '{"seen":{"$set":[1,2,3]}}'.length
  const outboxBytes = 2 * JSON.stringify(log.jobs('b')[0]).length
  assert.deepEqual(log.replica.usage, { queues: 2, outboxJobs: 2, outboxBytes, stateBytes, entries: 3 })
  assert.equal(restored.replica.usage.stateBytes, stateBytes)
})
