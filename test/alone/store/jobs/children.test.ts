// A parent waits for its children, in whatever queue, and what happens to it reaches them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AddJob, FinishJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { Job } from '../../../../src/server/store/jobs/job.ts'
import { type DrivenStore, hourMs, newest } from '../../../tools/store/driven-store.ts'

function addChildren(kit: DrivenStore, positions: readonly number[], more: Partial<AddJob> = {}, step = 'parts') {
  const parent = { queue: 'q', id: 'p', token: kit.job('p').runs.token, step }
  const result = kit.transact(
    positions.map((position) => ({
      op: 'add',
      queue: 'c',
      json: `${position}`,
      parent: { ...parent, position },
      ...more,
    })),
  )
  return 'code' in result ? assert.fail(result.code) : result.map((one) => 'existed' in one && one.existed)
}

function childrenIn(kit: DrivenStore, state: Job['state']): readonly Job[] {
  return kit.store.queues.get('c')?.jobs.byState[state].all() ?? []
}

function end(kit: DrivenStore, { id, runs }: Job, outcome: FinishJob['outcome'] = 'done') {
  kit.transact([{ op: 'finish', id, token: runs.token, outcome, retryInMs: null }])
}

/** The parent `p` is blocked, and its three children run. */
function family(): DrivenStore {
  const kit = newest('s')
  kit.work('s', 1)
  kit.run({ op: 'work', queue: 'c', session: 's', slots: 3 })
  kit.run({ op: 'configure', queue: 'c', settings: { keepResultsMs: 1000, maxResults: 1, maxFailed: 1 } })
  kit.add('p')
  addChildren(kit, [0, 1, 2])
  kit.finish('p', 'blocked')
  return kit
}

test('a parent resumes once, after its last child, and their results stay until it is done', () => {
  const kit = family()
  for (const child of childrenIn(kit, 'running')) {
    assert.equal(kit.job('p').state, 'blocked')
    end(kit, child)
  }
  assert.deepEqual([kit.job('p').state, kit.job('p').runs.attempts], ['running', 1])
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes })
  kit.pass(hourMs / 2)
  assert.equal(childrenIn(kit, 'done').length, 3)
  kit.finish('p')
  kit.pass(2000)
  assert.deepEqual(
    [childrenIn(kit, 'done'), [...kit.store.copy().rows.families], [...kit.store.copy().rows.links]],
    [[], [], []],
  )
})

test('a deletion of all done jobs leaves the results that a parent still needs', () => {
  const kit = family()
  end(kit, childrenIn(kit, 'running')[0] as Job)
  kit.add('plain', { queue: 'c' })
  end(kit, childrenIn(kit, 'running').find(({ id }) => id === 'plain') as Job)
  assert.deepEqual(kit.run({ op: 'remove-jobs', queue: 'c', state: 'done', count: 1 }), { ok: true, count: 1 })
  assert.deepEqual(
    childrenIn(kit, 'done').map(({ details }) => details.parent?.position),
    [0],
  )
})

test('no child is added twice after a crash, and none with an old token', () => {
  const kit = newest('s', 't')
  kit.work('s', 1)
  const { token } = kit.job(kit.add('p')).runs
  addChildren(kit, [0, 1])
  kit.end('s')
  const parent = { queue: 'q', id: 'p', token, step: 'parts', position: 2 }
  assert.deepEqual(kit.transact([{ op: 'add', queue: 'c', json: '1', parent }]), { code: 'job-passed-on', at: 0 })
  kit.work('t', 1)
  assert.deepEqual(addChildren(kit, [0, 1, 2]), [true, true, false])
  assert.deepEqual(addChildren(kit, [0], {}, 'other'), [false])
})

test('children run in the group and the only slot of their parent', () => {
  const kit = newest('s')
  kit.configure({ concurrency: 1, maxWaiting: 1 })
  kit.work('s', 1)
  kit.add('p', { group: 'g' })
  addChildren(kit, [0, 1], { queue: 'q', group: 'g' })
  kit.finish('p', 'blocked')
  for (const _ of [0, 1]) kit.finish(kit.ids('running')[0] as string)
  assert.deepEqual([kit.ids('running'), kit.ids('done').length], [['p'], 2])
})

test('a retry of the parent tries its failed child again, and lets it add the deleted one again', () => {
  const kit = family()
  const [done, failed, deleted] = childrenIn(kit, 'running') as [Job, Job, Job]
  end(kit, done)
  end(kit, failed, 'failed')
  kit.transact([{ op: 'delete-job', queue: 'c', id: deleted.id }])
  assert.deepEqual(addChildren(kit, [2]), [true])
  kit.finish('p', 'failed', { failedStep: 'parts' })
  kit.pass(hourMs / 2)
  assert.equal(kit.job('p').state, 'failed')
  kit.run({ op: 'retry-job', queue: 'q', id: 'p' })
  assert.deepEqual([kit.job('p').state, childrenIn(kit, 'running').map(({ id }) => id)], ['blocked', [failed.id]])
  end(kit, childrenIn(kit, 'running')[0] as Job)
  assert.deepEqual(addChildren(kit, [0, 1, 2]), [true, true, false])
})

for (const change of [
  { op: 'cancel-job', queue: 'q', id: 'p' },
  { op: 'delete-job', queue: 'q', id: 'p' },
  { op: 'update-job', queue: 'q', id: 'p', json: '2', clearsSteps: true },
] as const) {
  test(`${change.op} of a parent cancels its 2,500 children over several entries, and none starts meanwhile`, () => {
    const kit = newest('s')
    kit.work('s', 1)
    kit.add('p')
    for (let at = 0; at < 2500; at += 100)
      addChildren(
        kit,
        Array.from({ length: 100 }, (_, more) => at + more),
      )
    kit.finish('p', 'blocked')
    kit.transact([change])
    assert.equal(childrenIn(kit, 'cancelled').length, 500)
    kit.run({ op: 'work', queue: 'c', session: 's', slots: 9 })
    while (kit.isDue) kit.pass(0)
    assert.deepEqual(new Set(childrenIn(kit, 'cancelled').map(({ runs }) => runs.attempts)), new Set([0]))
    assert.equal(childrenIn(kit, 'cancelled').length, 2500)
    assert.deepEqual(kit.ids('running'), change.op === 'update-job' ? ['p'] : [])
  })
}

test('deleting the queue of the children lets the parent continue, and deleting that of the parent cancels them', () => {
  const [one, other] = [family(), family()]
  one.run({ op: 'delete-queue', queue: 'c' })
  other.run({ op: 'delete-queue', queue: 'q' })
  for (const kit of [one, other]) kit.pass(0)
  assert.deepEqual([one.job('p').state, childrenIn(other, 'cancelled').length], ['running', 3])
})
