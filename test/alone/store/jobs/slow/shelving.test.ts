// A failure that `onFailure` or a parent may act on cancels the open children, and a retry continues them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../../src/common/cluster-version.ts'
import type { AddJob, FinishJob } from '../../../../../src/server/store/commands/job-changes.ts'
import type { TransactionChange } from '../../../../../src/server/store/commands/transaction.ts'
import { failureUseOf } from '../../../../../src/server/store/jobs/used-failures.ts'
import { DrivenStore, hourMs, newest } from '../../../../tools/store/driven-store.ts'
import { linesOf, storeFrom, textOf } from '../../../../tools/store/store-kit.ts'
import { isAccepted } from '../small-store.ts'

const charged = [['step:charge', '{"n":0}']] as const
const forGood = { error: 'no', retryInMs: null }

/** All jobs are in the queue `q`, whose one worker is `s`. The order `p` runs. */
function order(slots = 9, kit = newest('s')): DrivenStore {
  kit.configure({ attempts: 1, onFailure: { queue: 'refunds' }, onUnread: { queue: 'unread' } })
  kit.work('s', slots)
  kit.add('p')
  return kit
}

function childOf(kit: DrivenStore, id: string, position = 0, more: Partial<AddJob> = {}): AddJob {
  const parent = { queue: 'q', id, token: kit.job(id).runs.token, step: 'parts', position }
  return { op: 'add', queue: 'q', json: '"part"', parent, ...more }
}

function addChild(...[kit, ...rest]: Parameters<typeof childOf>): string {
  return kit.add(undefined, childOf(kit, ...rest))
}

function addChildOfStep(kit: DrivenStore, step: string, more: Partial<AddJob> = {}): string {
  const parent = { queue: 'q', id: 'p', token: kit.job('p').runs.token, step, position: 0 }
  return addChild(kit, 'p', 0, { parent, ...more })
}

function change(kit: DrivenStore, ...changes: readonly TransactionChange[]): void {
  assert.ok(isAccepted(kit.transact(changes)))
}

function retry(kit: DrivenStore, id = 'p'): void {
  assert.deepEqual(kit.run({ op: 'retry-job', queue: 'q', id }), { ok: true, count: 1 })
}

function statesOf(kit: DrivenStore, ...ids: readonly string[]): string {
  return ids.map((id) => kit.job(id).state).join(' ')
}

function sizeOf(kit: DrivenStore, queue: string): number {
  return kit.store.queues.get(queue)?.jobs.size ?? 0
}

function waitFor(kind: 'children' | 'message', name: string): Partial<FinishJob> {
  return { waits: [{ kind, name, durationMs: kind === 'message' ? 9 * hourMs : undefined }], nextOutcome: 1 }
}

/** Returns the check that a store which is loaded from a snapshot now comes to the same state. */
async function withSnapshot(kit: DrivenStore): Promise<() => Promise<void>> {
  const { index } = kit
  const loaded = await storeFrom(await textOf(kit.store), index)
  return async () => {
    for (const entry of kit.log.slice(index)) loaded.apply(entry)
    assert.deepEqual(linesOf(await textOf(loaded)), linesOf(await textOf(kit.store)))
    assert.equal(loaded.sizeBytes, kit.store.sizeBytes)
  }
}

const ways: Readonly<Record<string, (kit: DrivenStore) => unknown>> = {
  'an error': (kit) => kit.finish('p', 'failed', forGood),
  'a failed step': (kit) => kit.finish('p', 'failed', { failedStep: 'invoice' }),
  'a lost worker': (kit) => kit.end('s'),
  'a timeout': (kit) => kit.pass(hourMs),
}

for (const [way, fail] of Object.entries(ways)) {
  test(`no child starts after its parent has failed by ${way}`, () => {
    const kit = order(1)
    kit.open('t')
    kit.run({ op: 'work', queue: 'refunds', session: 't', slots: 1 })
    const child = addChild(kit, 'p', 0, { delayMs: way === 'a timeout' ? hourMs : 0 })
    if (way === 'a timeout') kit.work('t', 1)
    fail(kit)
    assert.equal(kit.store.queues.get('refunds')?.jobs.byState.running.size, 1)
    kit.work('t', 1)
    assert.deepEqual([statesOf(kit, 'p', child), kit.job(child).runs.history], ['failed cancelled', []])
  })
}

test('a child that the failing transaction adds does not start', () => {
  const kit = order()
  change(kit, { op: 'finish', id: 'p', token: kit.job('p').runs.token, outcome: 'failed' }, childOf(kit, 'p'))
  assert.deepEqual([kit.ids('running'), kit.ids('cancelled').length], [[], 1])
})

test('children go on if their parent succeeds, has attempts left, or fails with nothing to undo it', () => {
  const older = new DrivenStore('s')
  older.run({ op: 'version', version: since.shelvedChildren - 1 })
  const cases = [
    [order(), 'done', {}],
    [order(), 'failed', { attempts: 2 }],
    [order(), 'failed', { onFailure: null }],
    [order(9, older), 'failed', {}],
  ] as const
  for (const [kit, outcome, settings] of cases) {
    const child = addChild(kit, 'p')
    kit.configure(settings)
    kit.finish('p', outcome)
    assert.equal(statesOf(kit, child), 'running', JSON.stringify([outcome, settings]))
  }
})

test('a failed child takes its descendants with it, and the retry of its parent brings them back', () => {
  const kit = order()
  kit.configure({ onFailure: null })
  const child = addChild(kit, 'p')
  const second = addChild(kit, child)
  const third = addChild(kit, second, 0, { delayMs: hourMs })
  kit.finish(second, 'blocked')
  kit.finish('p', 'snoozed', waitFor('children', 'parts'))
  kit.finish(child, 'failed')
  assert.equal(statesOf(kit, 'p', child, second, third), 'running failed cancelled cancelled')
  kit.finish('p', 'failed', { failedStep: 'parts' })
  retry(kit)
  assert.equal(statesOf(kit, 'p', child, second, third), 'blocked running blocked delayed')
})

test('a retry continues each child where it was, however long ago, and in a full store', async () => {
  const kit = order()
  kit.configure({ keepResultsMs: 1000, maxResults: 1 })
  const running = addChild(kit, 'p', 0, { meta: charged })
  const asleep = addChild(kit, 'p', 1)
  const later = addChild(kit, 'p', 2, { delayMs: 5 * hourMs })
  const expiring = addChild(kit, 'p', 3, { delayMs: 1000, settings: { expiresMs: 1000 } })
  const signalled = addChild(kit, 'p', 4, { meta: [['awaits:go', '1']] })
  const onPurpose = addChild(kit, 'p', 5, { delayMs: 1000 })
  const afterwards = addChild(kit, 'p', 6, { delayMs: 1000 })
  const all = [running, asleep, later, expiring, signalled, onPurpose, afterwards]
  kit.finish(asleep, 'snoozed', waitFor('message', 'paid'))
  const dueTimes = () => [kit.job(asleep).atMs, kit.job(later).atMs]
  const before = dueTimes()
  change(kit, { op: 'cancel-job', queue: 'q', id: onPurpose })
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes - 1 })
  kit.finish('p', 'failed')
  assert.deepEqual(kit.ids('cancelled').toSorted(), all.toSorted())
  const compare = await withSnapshot(kit)
  change(kit, { op: 'cancel-job', queue: 'q', id: afterwards })
  change(kit, { op: 'update-job', queue: 'q', id: signalled, meta: [['awaits:go', null]] })
  kit.pass(2 * hourMs)
  kit.run({ op: 'limit-bytes', maxBytes: 1e9 })
  retry(kit)
  assert.equal(statesOf(kit, ...all), 'running delayed delayed running running cancelled cancelled')
  const { json, runs, details } = kit.job(running)
  assert.deepEqual([json, runs.attempts, [...(details.meta?.entries ?? [])]], ['"part"', 1, charged])
  assert.deepEqual(dueTimes(), before)
  await compare()
})

test('a deletion of all cancelled jobs leaves those that a retry continues', () => {
  const kit = order()
  addChild(kit, 'p')
  kit.finish('p', 'failed')
  assert.deepEqual(kit.run({ op: 'remove-jobs', queue: 'q', state: 'cancelled', count: 9 }), { ok: true, count: 0 })
})

for (const end of ['deletion of the parent', 'new data for the parent', 'deletion of the child'] as const) {
  test(`the message of a shelved child waits for a retry, and the ${end} reports it once`, () => {
    const kit = order()
    const child = addChild(kit, 'p')
    change(kit, { op: 'send', queue: 'q', id: child, name: 'paid', json: '990' })
    kit.finish('p', 'failed')
    assert.equal(sizeOf(kit, 'unread'), 0)
    if (end === 'new data for the parent')
      change(kit, { op: 'update-job', queue: 'q', id: 'p', json: '2', retry: true, clearsSteps: true })
    else change(kit, { op: 'delete-job', queue: 'q', id: end.endsWith('child') ? child : 'p' })
    assert.equal(sizeOf(kit, 'unread'), 1)
    if (!end.endsWith('child')) assert.deepEqual([statesOf(kit, child), kit.job(child).json], ['cancelled', 'null'])
    kit.pass(2 * hourMs)
    assert.deepEqual([kit.store.queues.get('q')?.jobs.get(child), sizeOf(kit, 'unread')], [undefined, 1])
  })
}

/** `p` has 1,200 children in one group, and has just failed. They have had no slot. */
function largeFamily(): { kit: DrivenStore; ids: readonly string[] } {
  const kit = order(1)
  for (let from = 0; from < 1200; from += 100)
    change(kit, ...Array.from({ length: 100 }, (_, at) => childOf(kit, 'p', from + at, { group: 'g' })))
  const ids = kit.ids('waiting')
  kit.finish('p', 'failed', forGood)
  return { kit, ids }
}

test('a large family is shelved over several entries, and no child starts meanwhile', () => {
  const { kit, ids } = largeFamily()
  assert.equal(kit.ids('cancelled').length, 500)
  while (kit.isDue) kit.pass(0)
  assert.deepEqual(kit.ids('cancelled'), ids)
  assert.ok(ids.every((id) => kit.job(id).runs.history.length === 0))
})

for (const outcome of ['snoozed', 'done'] as const) {
  test(`a retry in the middle of the shelving keeps all children in order, if the parent is then ${outcome}`, async () => {
    const { kit, ids } = largeFamily()
    change(kit, { op: 'update-job', queue: 'q', id: 'p', retry: true, priority: 9 })
    const compare = await withSnapshot(kit)
    kit.finish('p', outcome, outcome === 'done' ? {} : waitFor('children', 'parts'))
    while (kit.isDue) kit.pass(0)
    assert.equal(statesOf(kit, 'p'), outcome === 'done' ? 'done' : 'blocked')
    const sequences = ids.map((id) => kit.job(id).sequence)
    assert.deepEqual(
      sequences,
      sequences.toSorted((a, b) => a - b),
    )
    assert.deepEqual([kit.ids('running'), kit.ids('waiting').length], [[ids[0]], ids.length - 1])
    await compare()
  })
}

test('a second failure while the children continue shelves them all again', () => {
  const { kit, ids } = largeFamily()
  while (kit.isDue) kit.pass(0)
  change(kit, { op: 'update-job', queue: 'q', id: 'p', retry: true, priority: 9 })
  kit.finish('p', 'failed', forGood)
  while (kit.isDue) kit.pass(0)
  assert.equal(kit.ids('cancelled').length, ids.length)
})

test('the failure of a child counts as used once its parent has read it, has failed or has ended', () => {
  const kit = order()
  const child = addChild(kit, 'p')
  const use = () => [failureUseOf(kit.store.queues, kit.job(child)), kit.store.queues.get('q')?.jobs.releasedFailures]
  kit.finish(child, 'failed')
  assert.deepEqual(use(), [undefined, 0])
  kit.finish('p', 'snoozed', waitFor('children', 'parts'))
  assert.deepEqual(use(), ['parent-went-on', 0])
  kit.finish('p', 'failed')
  assert.deepEqual(use(), ['parent-failed', 0])
  retry(kit)
  kit.finish('p')
  assert.deepEqual(use(), ['parent-ended', 1])
  retry(kit, child)
  assert.deepEqual(use(), [undefined, 0])
})

for (const failedStep of ['a', 'invoice']) {
  test(`one retry after the step ${failedStep} runs the children of all steps whose failures were given up`, async () => {
    const older = new DrivenStore('s')
    older.run({ op: 'version', version: since.otherFailedSteps - 1 })
    for (const kit of [order(), order(9, older)]) {
      const steps = ['a', 'b', 'caught', 'd']
      const ids = steps.map((step) => addChildOfStep(kit, step))
      kit.finish('p', 'snoozed', { waits: steps.map((name) => ({ kind: 'children', name })), nextOutcome: 0 })
      change(kit, ...ids.map((id) => ({ op: 'finish', id, token: kit.job(id).runs.token, outcome: 'failed' }) as const))
      kit.finish('p', 'failed', { failedStep, meta: ['d', 'b', 'a'].map((step) => [`step!${step}`, null]) })
      const compare = await withSnapshot(kit)
      retry(kit)
      const retried = kit === older ? steps.filter((step) => step === failedStep) : ['a', 'b', 'd']
      const isRunning = (_: string, at: number) => kit.job(ids[at] as string).state === 'running'
      const isUnread = (step: string) => !kit.job('p').details.meta?.entries.has(`kids!${step}`)
      assert.deepEqual([steps.filter(isRunning), steps.filter(isUnread)], [retried, retried])
      await compare()
    }
  })
}

for (const hasSignal of [false, true]) {
  test(`a shelved child${hasSignal ? ' with a signal' : ''} accepts a message, and wakes for it when it continues`, async () => {
    const kit = order()
    const id = addChild(kit, 'p')
    kit.finish(id, 'snoozed', waitFor('message', 'paid'))
    if (hasSignal) change(kit, { op: 'update-job', queue: 'q', id, meta: [['awaits:go', '1']] })
    kit.finish('p', 'failed')
    assert.deepEqual(kit.transact([{ op: 'send', queue: 'q', id, name: 'paid', json: '1' }]), [
      { id, status: 'accepted' },
    ])
    if (hasSignal) change(kit, { op: 'update-job', queue: 'q', id, meta: [['awaits:go', null]] })
    assert.deepEqual([statesOf(kit, id), sizeOf(kit, 'unread')], ['cancelled', 0])
    const compare = await withSnapshot(kit)
    retry(kit)
    assert.equal(statesOf(kit, id), 'running')
    assert.match(kit.job(id).details.meta?.entries.get('wait!paid') ?? '', /"received":true/)
    await compare()
  })
}

test('a signal that a shelved child gets blocks it when it continues, and it keeps its due time', async () => {
  const kit = order()
  const ids = [addChild(kit, 'p'), addChild(kit, 'p', 1, { delayMs: hourMs })]
  const signal = (json: string | null) =>
    change(kit, ...ids.map((id) => ({ op: 'update-job', queue: 'q', id, meta: [['awaits:go', json]] }) as const))
  kit.finish('p', 'failed')
  signal('1')
  const compare = await withSnapshot(kit)
  kit.pass(10_000)
  retry(kit)
  assert.equal(statesOf(kit, ...ids), 'blocked blocked')
  signal(null)
  assert.equal(statesOf(kit, ...ids), 'running delayed')
  await compare()
})

test('the children of several steps keep their order in a group', () => {
  const kit = order(1)
  const ids = ['reserve', 'charge', 'ship'].map((step) => addChildOfStep(kit, step, { group: 'g' }))
  kit.finish('p', 'failed', forGood)
  retry(kit)
  kit.finish('p')
  for (const id of ids) {
    assert.deepEqual(kit.ids('running'), [id])
    kit.finish(id)
  }
})

test('a second failure that adds no job lets the children go on', () => {
  const kit = order()
  kit.finish('p', 'failed')
  kit.configure({ onFailure: null })
  retry(kit)
  const child = addChild(kit, 'p')
  kit.finish('p', 'failed')
  assert.equal(statesOf(kit, 'p', child), 'failed running')
})
