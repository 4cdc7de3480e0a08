// The store counts its memory well enough to be full before the heap is: for every kind of row and of text, as the log
// builds it and as a snapshot restores it. `coverage` lists every command, so that a new one cannot keep data
// unnoticed.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { project } from '../../../../scripts/build/compile.ts'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { Changes } from '../../../../src/server/store/changes.ts'
import { parseStoreCommand, type StoreCommand } from '../../../../src/server/store/command.ts'
import type { AddJob, FinishJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import type { QueueSetting } from '../../../../src/server/store/jobs/settings.ts'
import { heapPerCountedByte } from '../../../../src/server/store/size.ts'
import type { Store } from '../../../../src/server/store/store.ts'
import { encodeLines } from '../../../../src/server/store/transaction-lines.ts'
import { DrivenStore } from '../../../tools/store/driven-store.ts'
import { setOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'
import { isSoak, orInSoak } from '../../../tools/variants.ts'

setFlagsFromString('--expose-gc')
// Otherwise unused code would leave the heap together with the store.
setFlagsFromString('--no-flush-bytecode')
// The optimisers work on other threads, and change the heap by up to 400 KiB at any moment.
setFlagsFromString('--no-opt --no-maglev')
const collectGarbage: () => void = runInNewContext('gc')

// The list of the latest changes has a limit of its own, and would outweigh a store as small as these.
Changes.prototype.add = () => {}

/** Large enough that compiled code and other noise do not count. */
const filledBytes = 2 * 1024 * 1024
/** The time that passes before each row. */
const rowMs = 2000
/** Rows that are not counted would never fill the store. */
const mostRows = 40_000
const session = 'a-session-with-an-id-of-usual-length'

/** Each returns a text with this many UTF-16 units. */
const alphabets: Readonly<Record<string, (length: number) => string>> = {
  ASCII: (length) => 'x'.repeat(length),
  'Latin-1': (length) => 'é'.repeat(length),
  'one typographic apostrophe': (length) => '’'.padEnd(length, 'x'),
  CJK: (length) => '語'.repeat(length),
  emoji: (length) => '😀'.repeat(length / 2),
}

/** `text` gives a text of about this length that no other row has. */
type AddRow = (driven: DrivenStore, text: (length: number) => string) => void

function change(driven: DrivenStore, one: TransactionChange): void {
  // Both forms of a transaction are in use, and each has its own parser.
  if (driven.index % 3 === 0) driven.transact([one])
  else driven.apply({ kind: 'store', payload: encodeLines([{ changes: [one] }], driven.store.version) })
}

function add(driven: DrivenStore, fields: Partial<AddJob>): void {
  change(driven, { op: 'add', queue: 'q', json: '1', ...fields })
}

/** Adds a job, which starts at once, and ends each of its attempts. */
function run(driven: DrivenStore, id: string | undefined, ...ends: readonly Partial<FinishJob>[]): void {
  const added = driven.add(id)
  for (const end of ends)
    change(driven, { op: 'finish', id: added, token: driven.job(added).runs.token, outcome: 'done', ...end })
}

function failure(error: string, stack?: string): Partial<FinishJob> {
  return { outcome: 'failed', error, stack, retryInMs: 0 }
}

/** Adds a job to the queue `busy`, where it starts at once. */
function start(driven: DrivenStore, fields: Partial<AddJob> & { readonly id: string }) {
  if (!driven.store.queues.get('busy')?.workers.has(session)) {
    driven.run({ op: 'work', queue: 'busy', session, slots: 10_000 })
    driven.run({ op: 'configure', queue: 'busy', settings: { maxRunMs: 1e10, keepResultsMs: 1e10, keepData: 1e6 } })
  }
  add(driven, { queue: 'busy', ...fields })
  return { queue: 'busy', id: fields.id, token: driven.index }
}

/** Adds a job that waits for these messages. */
function suspend(driven: DrivenStore, id: string, names: readonly string[]): void {
  const waits = names.map((name) => ({ kind: 'message', name, durationMs: 1e10 }) as const)
  change(driven, { op: 'finish', ...start(driven, { id }), outcome: 'snoozed', waits, nextOutcome: 1 })
}

function addChild(driven: DrivenStore, parent: ReturnType<typeof start>, step: string): string {
  return driven.add(undefined, { parent: { ...parent, step, position: 0 } })
}

/** The one parent of all children. */
function commonParent(driven: DrivenStore, id = 'parent'): ReturnType<typeof start> {
  const [job] = driven.store.queues.get('busy')?.jobs.byState.running.all() ?? []
  return job === undefined ? start(driven, { id }) : { queue: 'busy', id: job.id, token: job.runs.token }
}

/** Runs a job of the group, and leaves only the memory of its start. */
function startInGroup(driven: DrivenStore, group: string): void {
  if (driven.store.queues.get('busy') === undefined)
    driven.run({ op: 'configure', queue: 'busy', settings: { groupRate: { jobs: 100_000, perMs: 1e10 } } })
  change(driven, { op: 'finish', ...start(driven, { id: 'a', group }), outcome: 'done', deletes: true })
}

/** Adds this many entries to the meta of one job. */
function addSteps(driven: DrivenStore, id: string, count: number, json: string): void {
  const meta = Array.from({ length: count }, (_, step) => [`step:${driven.index}-${step}`, json] as const)
  change(driven, { op: 'update-job', queue: 'q', id, meta })
}

const rows = {
  'small jobs': (driven, text) => add(driven, { json: `"${text(2)}"` }),
  'large jobs': (driven, text) => add(driven, { json: `"${text(2000)}"` }),
  'jobs with a group and a chosen id': (driven, text) => add(driven, { id: text(10), group: text(12) }),
  'delayed jobs with a chosen id': (driven, text) => add(driven, { id: text(10), delayMs: 1e9 }),
  'numbered jobs with a group each': (driven, text) => add(driven, { numbered: true, group: text(12) }),
  'jobs with a group each': (driven, text) => add(driven, { group: text(12) }),
  'jobs with all options': (driven, text) => {
    const options = { name: text(8), unique: text(12), group: text(12), settings: { attempts: 3 } }
    add(driven, { ...options, meta: [[text(8), `"${text(20)}"`]] })
  },
  'jobs that have `expires` and `onFailure`': (driven, text) =>
    add(driven, { settings: { expiresMs: 1e10, onFailure: { queue: `failures-${driven.index}`, name: text(8) } } }),
  'jobs that have expired': (driven, text) => {
    driven.configure({ expiresMs: 1 })
    add(driven, { json: `"${text(2)}"` })
  },
  'failed jobs with their history': (driven, text) => run(driven, undefined, { ...failure(text(10)), retryInMs: null }),
  'jobs that `onFailure` has added': (driven, text) => {
    driven.configure({ onFailure: { queue: 'dead' } })
    run(driven, undefined, { ...failure(text(10)), retryInMs: null, deletes: true })
  },
  'running jobs': (driven, text) => {
    driven.run({ op: 'work', queue: 'busy', session, slots: 10_000 })
    add(driven, { queue: 'busy', id: text(10), group: text(12) })
  },
  results: (driven, text) => run(driven, text(10), { json: `"${text(2)}"` }),
  'jobs with a history': (driven, text) =>
    run(driven, undefined, failure(text(10), text(12)), failure(text(200), text(400)), {}),
  'kept ids': (driven, text) => {
    const queue = driven.store.queues.change('q')
    queue.keptIds.add([text(6), 'done', 1e9])
  },
  'small keys': (driven, text) => driven.apply({ kind: 'store', payload: setOf(text(2), '1') }),
  'keys with a lifetime': (driven, text) =>
    change(driven, { op: 'set', key: text(2), json: '1', ttlMs: 1e10, session }),
  'long keys that were set again': (driven, text) => {
    for (const json of ['1', '2']) change(driven, { op: 'set', key: text(330), json })
  },
  'values of many lines': (driven, text) =>
    driven.apply({ kind: 'store', payload: setOf(text(2), `[${'1,\n'.repeat(300)}"${text(20)}"]`) }),
  'short values beside long ones that are deleted': (driven, text) => {
    const list = [
      { changes: [{ op: 'set', key: text(20), json: `"${text(20)}"` }] },
      { changes: [{ op: 'set', key: `plain-${driven.index}`, json: `"${'x'.repeat(20)}"` }] },
      { changes: [{ op: 'add', queue: 'gone', id: 'gone', json: `"${text(2000)}"` }] },
    ] as const
    if (driven.index % 2 === 0) driven.run({ op: 'transactions', list })
    else driven.apply({ kind: 'store', payload: encodeLines(list, driven.store.version) })
    for (const _ of ['cancel', 'delete']) driven.run({ op: 'remove-job', queue: 'gone', id: 'gone' })
  },
  'small waiting jobs from entries whose large job is deleted': (driven, text) => {
    const job = () => ({ op: 'add', queue: 'q', json: `"${text(20)}"` }) as const
    const large = { op: 'add', queue: 'gone', id: 'gone', json: `"${text(8000)}"` } as const
    // Each has another kind of line. The last one shares its line with the large job.
    const list = [
      { changes: [job()] },
      { changes: [{ ...job(), name: 'a-name-of-some-length', group: 'a-group-of-some-length' }] },
      { changes: [{ ...job(), name: text(20), settings: { attempts: 3 } }, large] },
    ]
    driven.apply({ kind: 'store', payload: encodeLines(list, driven.store.version) })
    for (const _ of ['cancel', 'delete']) driven.run({ op: 'remove-job', queue: 'gone', id: 'gone' })
  },
  'results of a worker with a long label': (driven, text) => {
    const worker = { session: 'labelled', member: 'n1', run: 1, beginning: 0, label: text(190) }
    if (driven.store.sizeBytes === 0) {
      driven.work(session, 0)
      driven.run({ op: 'open-session', ...worker })
      driven.work(worker.session, 1)
    }
    run(driven, undefined, { outcome: 'released' }, {})
  },
  'kept data': (driven, text) =>
    change(driven, { op: 'finish', ...start(driven, { id: text(2), json: `"${text(200)}"` }), outcome: 'done' }),
  'groups that remember one start': (driven, text) => startInGroup(driven, text(12)),
  'groups that remember many starts': (driven, text) => {
    for (let starts = 0; starts < 40; starts++) startInGroup(driven, text(12))
  },
  'groups that have had their turn': (driven, text) => {
    if (driven.store.sizeBytes === 0) driven.run({ op: 'configure', queue: 'busy', settings: { fair: true } })
    const attempt = start(driven, { id: 'first', group: text(12) })
    add(driven, { queue: 'busy', group: text(12), delayMs: 1e10 })
    change(driven, { op: 'finish', ...attempt, outcome: 'done', deletes: true })
  },
  'stopping attempts of deleted jobs': (driven, text) => {
    // Time stands still, because such an attempt is forgotten after ten seconds.
    driven.clusterTimeMs -= rowMs
    const { queue, id } = start(driven, { id: text(10), group: text(12), unique: text(12) })
    change(driven, { op: 'delete-job', queue, id })
  },
  'unique jobs with a successor': (driven, text) => {
    const attempt = start(driven, { id: text(2), unique: text(2) })
    change(driven, { op: 'finish', ...attempt, outcome: 'snoozed', retryInMs: 1e10 })
    add(driven, { queue: 'busy', unique: text(2) })
  },
  'jobs that wait for a signal': (driven) => add(driven, { meta: [['awaits:a', '1']], delayMs: 1e9 }),
  'jobs that wait for a message': (driven, text) => suspend(driven, text(10), [text(2)]),
  'jobs that wait for any of three messages': (driven, text) => {
    const messages = ['payment-received', 'order-cancelled', 'address-changed']
    const waits = [{ kind: 'message', name: text(2), durationMs: 1e10, messages }] as const
    change(driven, { op: 'finish', ...start(driven, { id: text(10) }), outcome: 'snoozed', waits, nextOutcome: 1 })
  },
  'jobs that `onUnread` has added': (driven, text) => {
    driven.configure({ onUnread: { queue: 'refunds' } })
    const id = driven.add()
    change(driven, { op: 'send', queue: 'q', id, name: 'paid', json: `"${text(400)}"` })
    driven.finish(id)
  },
  'jobs that have many waits': (driven, text) =>
    suspend(
      driven,
      text(10),
      Array.from({ length: 20 }, (_, at) => text(at)),
    ),
  'jobs that have received a message': (driven, text) => {
    const [id, name] = [text(10), text(2)]
    suspend(driven, id, [name])
    change(driven, { op: 'send', queue: 'busy', id, name, json: `"${text(2)}"` })
  },
  'jobs at the front': (driven) => add(driven, { toFront: true }),
  'parents of one child': (driven, text) => {
    const parent = start(driven, { id: text(10) })
    addChild(driven, parent, text(10))
    change(driven, { op: 'finish', ...parent, outcome: 'blocked' })
  },
  'children of a parent with a long id': (driven, text) => addChild(driven, commonParent(driven, text(190)), text(2)),
  'links of deleted children': (driven, text) =>
    change(driven, { op: 'delete-job', queue: 'q', id: addChild(driven, commonParent(driven), text(10)) }),
  'links with a fixed outcome': (driven, text) => {
    const parent = commonParent(driven)
    const step = text(2)
    const id = addChild(driven, parent, step)
    change(driven, { op: 'cancel-job', queue: 'q', id })
    change(driven, { op: 'update-job', queue: parent.queue, id: parent.id, meta: [[`kids!${step}`, '{}']] })
    change(driven, { op: 'delete-job', queue: 'q', id })
  },
  'jobs with hundreds of steps': (driven) => {
    const id = driven.add()
    for (const count of [257, 40, 8, 1]) addSteps(driven, id, count, '1')
  },
  'jobs whose large steps were deleted': (driven, text) => {
    const id = driven.add(undefined, { meta: [['large', `"${text(50_000)}"`]] })
    addSteps(driven, id, 300, '1')
    change(driven, { op: 'update-job', queue: 'q', id, meta: [['large', null]] })
  },
  schedules: (driven, text) => {
    const timing = { kind: 'cron', cron: '*/5 3-7 * * 1-5', timezone: 'Europe/Berlin' } as const
    const job = { queue: 'reports', name: text(12), group: text(12) }
    driven.run({ op: 'schedule', name: `report-${driven.index}`, timing, missed: 'skip', job, json: '1' })
  },
  'jobs of a schedule': (driven) => {
    const [name, timing, dueMs] = ['report', { kind: 'every', everyMs: 1 }, driven.timestampMs] as const
    driven.run({ op: 'schedule', name, timing, missed: 'skip', job: { queue: 'q' }, json: '1' })
    driven.run({ op: 'due', name, dueMs, throughMs: dueMs })
  },
} satisfies Readonly<Record<string, AddRow>>

/** What limits the memory that a command, a change or a setting makes the store keep. */
type Coverage =
  /** The count does, and this row shows it. */
  | { readonly row: keyof typeof rows }
  /** A number does. This is its line in docs/reference/limits.md. */
  | { readonly limit: string }
  /** It only deletes, or replaces a value of a fixed size. This is a use of it with a new name each time. */
  | { readonly keepsNothing: (name: string) => Exclude<StoreCommand, { readonly op: 'set' }> }

function only(one: TransactionChange) {
  return { op: 'transactions', list: [{ changes: [one] }] } as const
}

const queue = 'q'
const skipped = { limit: 'Skipped commands that are remembered' }
const ofApplication = { limit: 'Members' }

/** A new command or change does not compile until it is listed here. */
const coverage: Readonly<Record<StoreCommand['op'] | TransactionChange['op'], Coverage>> = {
  transactions: { row: 'small jobs' },
  add: { row: 'jobs with all options' },
  finish: { row: 'jobs with a history' },
  'update-job': { row: 'jobs with hundreds of steps' },
  send: { row: 'jobs that have received a message' },
  'delete-job': { row: 'stopping attempts of deleted jobs' },
  'remove-job': { row: 'short values beside long ones that are deleted' },
  set: { row: 'keys with a lifetime' },
  schedule: { row: 'schedules' },
  due: { row: 'jobs of a schedule' },

  'open-session': { limit: '[Sessions](../concepts.md#session)' },
  work: { limit: '[Sessions](../concepts.md#session)' },
  take: { limit: '[Sessions](../concepts.md#session)' },
  lock: { limit: 'Holders of locks and their waiters, together' },
  configure: { limit: 'Queues' },
  'draw-number': { limit: 'Queues' },
  limit: { limit: 'Remembered idempotency keys' },
  hold: skipped,
  release: skipped,
  skip: skipped,
  backup: ofApplication,
  'backup-copied': ofApplication,
  'application-version': ofApplication,
  instances: ofApplication,
  repair: ofApplication,
  'copy-instance': ofApplication,
  'compare-instances': ofApplication,

  delete: { keepsNothing: (key) => only({ op: 'delete', key }) },
  'delete-prefix': { keepsNothing: (prefix) => ({ op: 'delete-prefix', prefix }) },
  extend: { keepsNothing: (key) => only({ op: 'extend', key, ttlMs: 1e9 }) },
  'cancel-job': { keepsNothing: (id) => only({ op: 'cancel-job', queue, id }) },
  publish: { keepsNothing: (event) => only({ op: 'publish', queue, event, json: '1' }) },
  'retry-job': { keepsNothing: (id) => ({ op: 'retry-job', queue, id }) },
  'remove-jobs': { keepsNothing: (queue) => ({ op: 'remove-jobs', queue, state: 'done', count: 1 }) },
  'retry-jobs': { keepsNothing: (queue) => ({ op: 'retry-jobs', queue, count: 1 }) },
  'free-ids': { keepsNothing: (queue) => ({ op: 'free-ids', queue, count: 1 }) },
  'end-pauses': { keepsNothing: (queue) => ({ op: 'end-pauses', queue, count: 1 }) },
  'delete-queue': { keepsNothing: (queue) => ({ op: 'delete-queue', queue }) },
  'resume-session': { keepsNothing: (session) => ({ op: 'resume-session', session, run: 2 }) },
  'end-session': { keepsNothing: (session) => ({ op: 'end-session', session, isOrderly: true }) },
  'end-member': { keepsNothing: (member) => ({ op: 'end-member', member }) },
  silence: { keepsNothing: (session) => ({ op: 'silence', sessions: [session], isSilent: true }) },
  unlock: { keepsNothing: (lock) => ({ op: 'unlock', lock, session, claim: lock }) },
  revoke: { keepsNothing: (lock) => ({ op: 'revoke', lock }) },
  unschedule: { keepsNothing: (name) => ({ op: 'unschedule', name }) },
  'pause-schedule': { keepsNothing: (name) => ({ op: 'pause-schedule', name }) },
  resume: { keepsNothing: (schedule) => ({ op: 'resume', schedule }) },
  'pause-all': { keepsNothing: () => ({ op: 'pause-all' }) },
  sweep: { keepsNothing: () => ({ op: 'sweep' }) },
  'limit-bytes': { keepsNothing: () => ({ op: 'limit-bytes', maxBytes: 1e9 }) },
  'disk-full': { keepsNothing: () => ({ op: 'disk-full', isFull: false }) },
  note: { keepsNothing: () => ({ op: 'note', isAction: true }) },
  compare: { keepsNothing: () => ({ op: 'compare' }) },
  version: { keepsNothing: () => ({ op: 'version', version: newestVersion }) },
}

/** The same for the settings of a queue. Null: the setting only refuses, delays or deletes. */
const coverageOfSettings: Readonly<Record<QueueSetting, Coverage | null>> = {
  attempts: { limit: 'Attempts in the history of a job' },
  rate: { limit: 'A rate limit' },
  keepResultsMs: { row: 'kept data' },
  keepData: { row: 'kept data' },
  fair: { row: 'groups that have had their turn' },
  groupRate: { row: 'groups that remember one start' },
  expiresMs: { row: 'jobs that have expired' },
  onFailure: { row: 'jobs that `onFailure` has added' },
  onUnread: { row: 'jobs that `onUnread` has added' },
  minBackoffMs: null,
  maxBackoffMs: null,
  maxRunMs: null,
  maxResults: null,
  maxFailed: null,
  wholeJobs: null,
  concurrency: null,
  paused: null,
  groupConcurrency: null,
  maxWaiting: null,
  maxBytes: null,
}

const needsWorker = /results|history|has added/

function prepared(hasWorker: boolean): DrivenStore {
  const driven = new DrivenStore(session)
  // Times of today need more memory than small numbers.
  Object.assign(driven, { timestampMs: 2e12, clusterTimeMs: 1e10 })
  driven.run({ op: 'version', version: newestVersion })
  driven.configure({ keepResultsMs: 1e10 })
  if (hasWorker) driven.work(session, 10)
  driven.log.length = 0
  return driven
}

function filled(what: keyof typeof rows, alphabet: (length: number) => string): Store {
  const driven = prepared(needsWorker.test(what))
  const bytes = what === 'groups that remember many starts' ? filledBytes / 4 : filledBytes
  for (let row = 0; driven.store.sizeBytes < bytes && row < mostRows; row++) {
    driven.pass(rowMs)
    rows[what](driven, (length) => `${alphabet(length)}${row}`)
    // A node takes these after each entry.
    driven.store.sessions.takeNotices()
    driven.log.length = 0
  }
  return driven.store
}

function usedHeap(): number {
  collectGarbage()
  collectGarbage()
  // A view of an entry would keep its bytes outside the heap.
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

/** Measures what the heap loses together with the store, which the list must hold alone. */
async function heapPerByte(held: Store[]): Promise<number> {
  // A weak reference keeps its target until the next turn.
  await new Promise(setImmediate)
  const [withStore, sizeBytes] = [usedHeap(), held[0]?.sizeBytes ?? 0]
  held.length = 0
  return (withStore - usedHeap()) / sizeBytes
}

/** These rows are nearly all overhead. So, as in CI, the alphabet with the most memory per counted byte is enough. */
const hasLittleText =
  /^(small|running|results|keys with|short values|kept data|groups|stopping|unique|parents|children|links|schedules)|^jobs (that|at|with hundreds|whose|of)/
/** Each of these rows needs many entries for a few counted bytes. */
const isSlowToFill = /^(groups that|stopping|links|short values|small waiting)|`expires`|a long label/

for (const what of Object.keys(rows) as (keyof typeof rows)[]) {
  if (!isSoak && isSlowToFill.test(what)) continue
  test(`${what} take no more heap than the stated factor allows`, async (t) => {
    for (const [name, alphabet] of Object.entries(alphabets)) {
      if (orInSoak(true, hasLittleText.test(what)) && !name.includes('apostrophe')) continue
      const held = [filled(what, alphabet)]
      const [text, index] = [await textOf(held[0] as Store), held[0]?.appliedIndex ?? 0]
      // The stores exist one after the other, because V8 may let them share their strings.
      const factors = [await heapPerByte(held)]
      held.push(await storeFrom(text, index))
      factors.push(await heapPerByte(held))
      const found = `${name}: ${factors.map((factor) => factor.toFixed(2)).join(' from the log, ')} from a snapshot`
      t.diagnostic(found)
      // The lower bound shows that the measurement has seen the store.
      assert.ok(Math.min(...factors) > 0.25 && Math.max(...factors) <= heapPerCountedByte, found)
    }
  })
}

test('a job that waits for any of three messages takes at most 15 % more heap than one that waits for one', async (t) => {
  async function heapPerJob(what: keyof typeof rows): Promise<number> {
    const held = [filled(what, (length) => 'x'.repeat(length))]
    const countedBytes = Number(held[0]?.sizeBytes) / Number(held[0]?.queues.get('busy')?.jobs.size)
    return countedBytes * (await heapPerByte(held))
  }
  const ratio =
    (await heapPerJob('jobs that wait for any of three messages')) / (await heapPerJob('jobs that wait for a message'))
  t.diagnostic(`ratio ${ratio}`)
  assert.ok(ratio <= 1.15, String(ratio))
})

test('each row uses the command or setting that it stands for, and the manual states each limit', () => {
  const manual = readFileSync(join(project, 'docs/reference/limits.md'), 'utf8')
  for (const [name, covered] of Object.entries({ ...coverage, ...coverageOfSettings })) {
    if (covered !== null && 'limit' in covered) assert.ok(manual.includes(`| ${covered.limit} |`), covered.limit)
    if (covered === null || !('row' in covered)) continue
    const driven = prepared(needsWorker.test(covered.row))
    rows[covered.row](driven, (length) => 'x'.repeat(length))
    const commands = JSON.stringify(driven.log.map(({ payload }) => parseStoreCommand(payload)))
    assert.match(commands, new RegExp(`"op":"${name}"|"${name}":`), name)
  }
})

test('the commands that keep nothing leave the heap as it is', () => {
  const driven = prepared(true)
  const useAll = (first: number, count: number) => {
    for (const covered of Object.values(coverage)) {
      if (!('keepsNothing' in covered)) continue
      for (let use = first; use < first + count; use++) {
        const made = covered.keepsNothing(`name-${use}`.padEnd(100, 'x'))
        const result = driven.run(made)
        assert.notDeepEqual(result, { ok: false, code: 'invalid-command' }, made.op)
        driven.log.length = 0
      }
    }
  }
  // The first uses compile the code.
  useAll(0, 200)
  const before = usedHeap()
  useAll(200, 1500)
  // One command that kept its names would take 150,000 bytes or more.
  const grownBytes = usedHeap() - before
  assert.ok(grownBytes < 100_000, `${grownBytes} bytes`)
})
