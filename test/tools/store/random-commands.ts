// Random commands of the store, for properties and fuzzers. They use few names and the current tokens, so that
// most of them have an effect.

import { floorVersion, since } from '../../../src/common/cluster-version.ts'
import { waitKinds } from '../../../src/common/workflow.ts'
import type { Signature } from '../../../src/server/store/audit/signature.ts'
import {
  type AddJob,
  type FinishJob,
  jobStates,
  type SendMessage,
  type UpdateJob,
} from '../../../src/server/store/commands/job-changes.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Condition, TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { hasEnded, type Job, jobVersion } from '../../../src/server/store/jobs/job.ts'
import type { SomeQueueSettings } from '../../../src/server/store/jobs/settings.ts'
import type { StoreView } from '../../../src/server/store/store.ts'
import type { Random } from '../random.ts'

const names = ['a', 'b', 'ü\t"\n', '__proto__']
/** Numbered jobs must skip the ids that are numbers. */
const ids = [...names, '2', '3']
const queues = ['q', 'q', 'q', 'r']
const texts = ['1', '12345678901234567890', '{"a":\t"\\ud800 😀"}']
const steps = ['a', '\n']
const places = [{ toFront: true }, { toBack: true }]
const durationsMs = [1, 100, 5000]
const settings: readonly SomeQueueSettings[] = [
  { attempts: 1, maxFailed: 1 },
  { attempts: 3, minBackoffMs: 10, maxBackoffMs: 30 },
  { maxRunMs: 1000, keepResultsMs: 1000, maxResults: 2 },
  { concurrency: 1 },
  { rate: { jobs: 2, perMs: 1000 } },
  { paused: true },
  { paused: false, rate: null, concurrency: null },
  { fair: true, groupConcurrency: 2, keepData: 1 },
  { groupRate: { jobs: 2, perMs: 1000 }, maxWaiting: 6 },
  { groupRate: { jobs: 1, perMs: 5000 }, groupConcurrency: 3 },
  { groupRate: { jobs: 5, perMs: 20_000 }, groupConcurrency: 3 },
  { fair: false, groupConcurrency: 1, groupRate: null, maxWaiting: null, maxBytes: 5000 },
]
const laterSettings: readonly SomeQueueSettings[] = [
  { expiresMs: 1000 },
  { onFailure: { queue: 'r', name: names[2] }, attempts: 1 },
  { onFailure: { queue: 'q' }, expiresMs: 100 },
  { expiresMs: null, onFailure: null, wholeJobs: false },
  { wholeJobs: true },
  { onUnread: { queue: 'r', name: names[2] } },
  { onUnread: { queue: 'q' } },
]

/** The cluster version that each of these needs. */
const newestOps: Readonly<Record<string, number>> = {
  'backup-copied': since.backupCopies,
  'pause-schedule': since.pausedSchedules,
}

export function randomCommand(random: Random, store: StoreView): TableCommand {
  const session = sessionOf(random, store)
  const [queue, name, id] = [random.pick(queues), random.pick(queues), random.pick(names)]
  const member = random.pick(['n1', 'n2', 'n3'])
  const run = random.integer(3)
  const claim = { lock: id, session, claim: random.pick(['1', '2']) }
  const dueMs = store.now.timestampMs
  const transactions = (): TableCommand => ({
    op: 'transactions',
    list: several(random, () => ({
      conditions: random.chance(0.2) ? [conditionOf(random, store)] : undefined,
      changes: several(random, () => changeOf(random, store)),
    })),
  })
  const timing = random.pick([
    { kind: 'at', atMs: dueMs },
    { kind: 'every', everyMs: 1000 },
    { kind: 'cron', cron: random.pick(['0 3 * * *', id]), timezone: 'UTC' },
  ] as const)
  // A new command does not compile until it is listed here.
  const fields: { readonly [Command in TableCommand as Command['op']]: Omit<Command, 'op'> } = {
    transactions: { list: [] },
    sweep: {},
    'limit-bytes': { maxBytes: random.pick([3000, 1e6, 1e9]) },
    'open-session': { session: `s${random.integer(5)}`, member, run, beginning: 0, label: random.pick([null, id]) },
    'resume-session': { session, run },
    'end-session': { session, isOrderly: random.chance(0.5), run: maybe(random, [run]), isDead: maybe(random, [true]) },
    'end-member': { member },
    lock: { ...claim, waits: random.chance(0.8) },
    unlock: { ...claim, run: maybe(random, [run]), token: maybe(random, [store.locks.holderOf(id)?.token ?? 1]) },
    revoke: { lock: id },
    work: { queue, session, slots: random.integer(4) },
    configure: {
      queue,
      settings: settingsOf(random),
      pauseForMs: store.version >= since.timedPauses ? maybe(random, [0, 100]) : undefined,
    },
    'remove-job': { queue, id },
    'retry-job': { queue, id },
    'remove-jobs': {
      queue,
      state: random.pick(jobStates.filter((state) => store.version >= since.jobTransactions || state !== 'blocked')),
      count: 2,
    },
    'retry-jobs': { queue, count: 2 },
    'delete-queue': { queue: random.pick([queue, 'none', 'none']) },
    'end-pauses': { queue, count: 2 },
    'free-ids': { queue, count: 1 },
    'disk-full': { isFull: random.chance(0.2) },
    silence: { sessions: [session], isSilent: random.chance(0.4) },
    schedule: {
      name,
      timing,
      missed: random.pick(['skip', 'run-once'] as const),
      job: random.pick([null, { queue, group: id }, { queue, unique: id, name: id }]),
      json: random.pick(texts),
    },
    unschedule: { name },
    'pause-schedule': { name },
    due: { name, dueMs: random.pick([dueMs, dueMs, null]), throughMs: dueMs },
    backup: {
      member,
      maxAgeMs: maybe(random, [null, 1000]),
      outcome: random.pick([
        { kind: 'saved', index: run, sizeBytes: 100, isComplete: true },
        { kind: 'failed', reason: id },
      ] as const),
    },
    'backup-copied': { member },
    'pause-all': {},
    resume: { schedule: random.pick([null, null, name]) },
    note: { isAction: random.chance(0.5) },
  }
  if (random.chance(0.4)) return transactions()
  const ops = Object.keys(fields).filter((op) => store.version >= (newestOps[op] ?? 0))
  const op = random.pick(random.chance(0.4) ? ['open-session', 'work', 'lock', 'sweep'] : ops)
  return { op, ...fields[op as keyof typeof fields] } as TableCommand
}

/** One step in the life of a job. It reaches rare states much sooner than `randomCommand`. */
export function randomJobCommand(random: Random, store: StoreView): TableCommand {
  const queue = random.pick(queues)
  const running = store.queues.get(queue)?.jobs.byState.running.all() ?? []
  const only = (change: TransactionChange): TableCommand => ({ op: 'transactions', list: [{ changes: [change] }] })
  if (random.chance(0.03)) return { op: 'configure', queue, settings: settingsOf(random) }
  if (running.length > 0 && random.chance(0.45)) return only(finishOf(random, store, queue, random.pick(running)))
  if (running.length === 0 && random.chance(0.2))
    return { op: 'work', queue, session: sessionOf(random, store), slots: 3 }
  if (store.version >= since.messages && random.chance(0.2)) return only(messageOf(random, store))
  if (store.version >= since.jobTransactions && random.chance(0.15)) return only(removalOf(random, store))
  return only(
    store.version >= since.jobTransactions && random.chance(0.6)
      ? updateOf(random, store)
      : addOf(random, store, queue),
  )
}

export function randomSignature(random: Random): Signature {
  const state = random.pick(['running', 'running', 'done', 'interrupted', 'refused'] as const)
  const [id, subject, by] = [random.pick(steps), random.pick(names), random.pick(['ana', 'ben'])]
  return { id, action: 'cancel-jobs', subject, detail: null, by, node: 'n1', state }
}

const oddValues = [
  'null',
  '0',
  '-1',
  '1.5',
  '1e400',
  '9007199254740991',
  '253402300799999',
  '""',
  '"1"',
  '[]',
  '{}',
  'true',
  '"\\"\\ud800\\""',
]
const tooDeep = '['.repeat(10_000) + ']'.repeat(10_000)

/** Replaces one value in this JSON text, or adds an unknown field. */
export function withOddValue(random: Random, text: string): string {
  const values = [...text.matchAll(/"(?:[^"\\]|\\.)*":?|\d+|true|false|null|\{(?=")/g)].filter(
    ([found]) => !found.endsWith(':'),
  )
  if (values.length === 0) return text
  const { 0: found, index } = random.pick(values)
  const odd =
    found === '{'
      ? `{"${random.pick(['digest', 'json', '__proto__'])}":${random.pick(['"x"', tooDeep])},`
      : random.pick([random.pick(oddValues), random.pick(values)[0]])
  return text.slice(0, index) + odd + text.slice(index + found.length)
}

function conditionOf(random: Random, store: StoreView): Condition {
  const name = random.pick(names)
  if (store.version >= since.jobTransactions && random.chance(0.5)) {
    const { queue, id, job } = jobOf(random, store)
    const [token, version] = [maybe(random, [job?.runs.token ?? 1]), maybe(random, [job ? jobVersion(job) : name])]
    const more = random.pick([{ lacksMeta: name }, { hasMeta: name }, { awaits: true }, { isMissing: true }, {}, {}])
    return { op: 'job', queue, id, token, version, state: maybe(random, ['running']), ...more }
  }
  if (random.chance(0.5)) return { op: 'lock', lock: name, token: store.locks.holderOf(name)?.token ?? 1 }
  return { op: 'key', key: name, modifiedIndex: random.pick([0, store.get(name)?.modifiedIndex ?? 1]) }
}

function changeOf(random: Random, store: StoreView): TransactionChange {
  const [key, json, queue] = [random.pick(names), random.pick(texts), random.pick(queues)]
  const running = store.queues.get(queue)?.jobs.byState.running.all() ?? []
  if (running.length > 0 && random.chance(0.4)) return finishOf(random, store, queue, random.pick(running))
  if (store.version >= since.messages && random.chance(0.1)) return messageOf(random, store)
  if (store.version >= since.jobTransactions && random.chance(0.1))
    return {
      op: 'take',
      queue,
      session: sessionOf(random, store),
      count: random.integer(3),
      waits: random.chance(0.5),
      lockMs: maybe(random, [3000]),
    }
  if (store.version >= since.jobTransactions && random.chance(0.15)) {
    if (random.chance(0.3)) return removalOf(random, store)
    if (random.chance(0.05)) return { op: 'publish', queue, event: key, json }
    return random.chance(0.05) ? { op: 'draw-number', queue } : updateOf(random, store)
  }
  if (random.chance(0.6)) return addOf(random, store, queue)
  if (random.chance(0.6))
    return {
      op: 'set',
      key,
      json,
      ttlMs: maybe(random, durationsMs),
      session: maybe(random, [sessionOf(random, store)]),
    }
  return random.chance(0.5) ? { op: 'delete', key } : { op: 'extend', key, ttlMs: random.pick(durationsMs) }
}

function addOf(random: Random, store: StoreView, queue: string): AddJob {
  return {
    op: 'add',
    queue,
    json: random.pick(texts),
    id: maybe(random, ids),
    group: maybe(random, ['g', 'h']),
    priority: maybe(random, [-1, 1]),
    ...maybe(random, [...durationsMs.map((delayMs) => ({ delayMs })), { atMs: store.now.timestampMs + 100 }]),
    ...(random.chance(0.6) && optionsOf(random, store)),
    ...(store.version >= since.places && maybe(random, [...places, { numbered: true }])),
  }
}

function finishOf(random: Random, store: StoreView, queue: string, { id, runs, details }: Job): FinishJob {
  const later = store.version >= since.jobTransactions ? (['snoozed', 'blocked', 'lost'] as const) : []
  const finish: FinishJob = {
    op: 'finish',
    id,
    token: runs.token,
    queue: maybe(random, [queue]),
    outcome: random.pick(['done', 'failed', 'released', ...later] as const),
    json: random.pick(texts),
    error: random.pick(names),
    stack: maybe(random, names),
    meta: metaOf(random),
    leavesGroup: random.chance(0.5),
    failedStep: maybe(random, steps),
    retryInMs: maybe(random, [null, 0, 100, 5000]),
    ...(store.version >= since.finishOptions &&
      random.pick([{}, {}, ...places, { deletes: true }, { trim: { count: 1, ageMs: 100 } }])),
    // A node writes these while the cluster is still at the floor, where the previous release must ignore them too.
    ...(store.version >= floorVersion && runs.token % 3 === 0 && { resetsAttempts: true, isWorkDone: true }),
  }
  if (store.version >= since.workflowVersions && random.chance(0.2)) {
    const held = { reason: random.pick(names), step: maybe(random, steps), forNewerWorker: random.chance(0.5) }
    const pin = random.pick(['{"version":2}', '{"version":3}', '1', null])
    return { ...finish, outcome: 'snoozed', held, meta: [['path!', pin]] }
  }
  if (store.version >= since.workflows && random.chance(0.4))
    return { ...finish, outcome: 'snoozed', ...waitsOf(random) }
  if (store.version >= since.workflows && finish.outcome === 'failed') return { ...finish, step: maybe(random, steps) }
  if (finish.outcome === 'snoozed' && random.chance(0.5)) return { ...finish, retryInMs: 60_000 }
  // In a family, a job often fails for good, and a parent often waits for its children.
  if ((details.family ?? details.parent) !== undefined && random.chance(0.3))
    return { ...finish, outcome: 'failed', retryInMs: null, failedStep: random.pick(steps) }
  return details.family !== undefined && random.chance(0.5) ? { ...finish, outcome: 'blocked' } : finish
}

function waitsOf(random: Random): Partial<FinishJob> {
  const waits = several(random, () => {
    const kind = random.pick(waitKinds)
    return {
      kind,
      name: random.pick(steps),
      durationMs: kind === 'children' ? undefined : random.pick([0, ...durationsMs]),
      messages: maybe(random, [['a'], ['b', 'a']]),
    }
  })
  return { waits, nextOutcome: maybe(random, [1, 7]) }
}

function messageOf(random: Random, store: StoreView): SendMessage {
  const { queue, id } = jobOf(random, store)
  return { op: 'send', queue, id, name: random.pick([...steps, 'b']), json: random.pick(texts) }
}

function removalOf(random: Random, store: StoreView): TransactionChange {
  const { queue, id } = jobOf(random, store)
  return { op: random.pick(['cancel-job', 'delete-job'] as const), queue, id }
}

function updateOf(random: Random, store: StoreView): UpdateJob {
  const { queue, id, job } = jobOf(random, store)
  const json = random.pick(texts)
  const retries = [{ retry: true }, { retry: true, json }]
  const edits = [
    {},
    { meta: [['awaits:a', '1']] as const },
    { meta: [['awaits:a', null]] as const },
    { unblock: true },
    { keepsState: true },
    { json },
    { json, delayMs: 100 },
    { priority: 1 },
    { delayMs: 0 },
    { delayMs: 100 },
    { atMs: store.now.timestampMs + 100 },
    ...retries,
    ...(store.version >= since.workflows
      ? [
          { json, keepsSteps: true },
          { delayMs: 0, endsBackoffs: true },
        ]
      : []),
  ]
  const edit = job !== undefined && hasEnded(job) && random.chance(0.5) ? random.pick(retries) : random.pick(edits)
  const clears = store.version >= since.chosenRestart && !('keepsSteps' in edit) && random.chance(0.7)
  return {
    op: 'update-job',
    queue,
    id,
    meta: metaOf(random),
    ...edit,
    ...maybe(random, places),
    ...(clears && { clearsSteps: true }),
  }
}

/** Earlier cluster versions ignore these. */
function optionsOf(random: Random, store: StoreView): Partial<AddJob> {
  const queue = random.pick(queues)
  const running = store.queues.get(queue)?.jobs.byState.running.all() ?? []
  const settings = maybe(random, [
    { attempts: 1, keepMs: 0 },
    { maxRunMs: 100, minBackoffMs: 1, keepMs: 5000 },
    { expiresMs: random.pick(durationsMs) },
    { attempts: 1, onFailure: { queue, name: maybe(random, names) } },
  ])
  const common = { name: maybe(random, names), settings, meta: metaOf(random) }
  if (running.length === 0 || random.chance(0.4))
    return {
      ...common,
      unique: maybe(random, ['u', 'v']),
      replace: random.chance(0.5),
      maxDelayMs: maybe(random, [200]),
    }
  const { id, runs } = random.pick(running)
  const parent = { queue, id, token: runs.token, step: random.pick(steps), position: random.integer(3) }
  return { ...common, id: undefined, parent }
}

/** Earlier cluster versions ignore the settings that they do not know. */
function settingsOf(random: Random): SomeQueueSettings {
  return random.pick(random.chance(0.2) ? laterSettings : settings)
}

function metaOf(random: Random): AddJob['meta'] {
  const signal = [random.pick(['awaits:a', 'awaits:b']), random.pick(['1', null])] as const
  // Hundreds of entries have another form in memory. See src/server/store/jobs/meta-entries.ts.
  if (random.chance(0.02)) return Array.from({ length: 250 + random.integer(100) }, (_, step) => [`step:${step}`, '1'])
  const name = random.pick([...names, 'step:a', `step:${random.integer(400)}`])
  return maybe(random, [[[name, random.pick([...texts, null])]], [signal]])
}

/** It picks the state first, so that a backlog does not hide the jobs in rare states. */
function jobOf(random: Random, store: StoreView) {
  const queue = random.pick(queues)
  const lists = Object.values(store.queues.get(queue)?.jobs.byState ?? {}).filter(({ size }) => size > 0)
  const all = lists.length === 0 ? [] : random.pick(lists).all()
  const away = random.chance(0.5) ? all.filter(({ details }) => details.isAway) : []
  const job = all.length === 0 ? undefined : random.pick(away.length > 0 ? away : all)
  return { queue, id: job?.id ?? 'none', job }
}

function sessionOf(random: Random, { sessions }: StoreView): string {
  return random.pick(['s0', ...sessions.all().map(({ id }) => id)])
}

function maybe<Value>(random: Random, values: readonly Value[]): Value | undefined {
  return random.chance(0.4) ? random.pick(values) : undefined
}

function several<Value>(random: Random, create: () => Value): readonly Value[] {
  return Array.from({ length: 1 + random.integer(2) }, create)
}
