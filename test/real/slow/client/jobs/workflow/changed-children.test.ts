// Which changes of a list of children hold their parent, and how that hold ends.

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import { shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()
const first = { order: 7, to: { city: 'Oslo', lines: [{ a: 1, b: 2 }] }, serial: 2n ** 60n }
const reordered = { serial: 2n ** 60n, to: { lines: [{ b: 2, a: 1 }], city: 'Oslo' }, order: 7 }

/** Runs a parent until its one child is done, and it waits for a message. */
async function begin(t: TestContext, data: unknown) {
  const { raft, queue, add, reaches } = start(t)
  const parts = raft.queue(`${queue.name}-parts`)
  const deploy = (list: readonly unknown[], version: number) =>
    queue.work(
      async (_, { children, waitFor }) => {
        const jobs = list.map((one) => ({ queue: parts.name, data: one }))
        const results = await children('ship', jobs)
        await waitFor('delivered', { timeout: '1d' })
        return results
      },
      { version },
    )
  parts.work(() => 'shipped')
  let worker = deploy([data], 1)
  await add()
  const { meta } = await reaches('delayed')

  /** Resolves with the result of the parent under the next release, or with the reason of its hold. */
  async function continueWith(list: readonly unknown[], version = 1): Promise<unknown> {
    await worker.stop()
    await queue.update('a', { delay: 0 })
    worker = deploy(list, version)
    return await until('the end of the run', async () => {
      const { state, held, result } = (await queue.get('a')) ?? assert.fail()
      return state === 'done' ? result : state === 'delayed' && held?.reason
    })
  }
  return { queue, parts, continueWith, announced: Object(meta?.['kids#ship']) }
}

test('the order of keys does not count, and the hash has another tag than an unsorted one', async (t) => {
  const { continueWith, announced } = await begin(t, first)
  assert.doesNotMatch(announced.list, /^ts:/)
  assert.deepEqual(await continueWith([reordered]), ['shipped'])
})

const changes = {
  'another field': [{ ...first, carrier: 'post' }],
  'another large number': [{ ...first, serial: 2n ** 60n + 1n }],
  'a text instead of a number': [{ ...first, order: '7' }],
  'a further child': [first, first],
  'no child': [],
}
for (const [what, list] of Object.entries(changes)) {
  test(`${what} holds the parent, which keeps its children under a higher version`, async (t) => {
    const { continueWith } = await begin(t, first)
    assert.match(String(await continueWith(list)), /Cannot wait for the children "ship".*raise the worker's `version`/)
    assert.deepEqual(await continueWith(list, 2), ['shipped'])
  })
}

test('a list that release 0.8 has hashed is compared in its way', async (t) => {
  const data = { z: 1, a: 2 }
  const { queue, parts, continueWith, announced } = await begin(t, data)
  const hash = createHash('sha256').update(`["${parts.name}",null]{"z":1,"a":2}\n`).digest('base64url')
  await queue.update('a', { meta: { 'kids#ship': { ...announced, list: `ts:${hash.slice(0, 22)}` } } })
  assert.match(String(await continueWith([{ z: 1, a: 3 }])), /has added other children/)
  assert.deepEqual(await continueWith([data]), ['shipped'])
})

test('an older job that lacks some of its children is held if the list has another length', async (t) => {
  const { queue, add } = start(t)
  await add({ meta: { 'kids#ship': { count: 2, list: 'ts2:other' } } })
  queue.work((_, { children }) => children('ship', [{ queue: 'unserved' }]), { version: 2 })
  const { reason } = await until('the hold', async () => (await queue.get('a'))?.held)
  assert.match(reason, /some are missing\. Keep the old list/)
})
