// Random commands of the store, for properties and fuzzers. They use few names and the current tokens, so that
// most of them have an effect.

import {
  type Condition,
  type CoordinationCommand,
  jobStates,
  type SomeQueueSettings,
  type TransactionChange,
} from '../../src/store/coordination-command.ts'
import type { StoreView } from '../../src/store/store.ts'
import type { Random } from '../random.ts'

const names = ['a', 'b', 'ü\t"\n', '__proto__']
const queues = ['q', 'q', 'q', 'r']
const texts = ['1', '12345678901234567890', '{"a":\t"\\ud800 😀"}']
const durationsMs = [1, 100, 5000]
const settings: readonly SomeQueueSettings[] = [
  { attempts: 1, maxFailed: 1 },
  { attempts: 3, minBackoffMs: 10, maxBackoffMs: 30 },
  { maxRunMs: 1000, keepResultsMs: 1000, maxResults: 2 },
  { concurrency: 1 },
  { rate: { jobs: 2, perMs: 1000 } },
  { paused: true },
  { paused: false, rate: null, concurrency: null },
]

export function randomCommand(random: Random, store: StoreView): CoordinationCommand {
  const session = sessionOf(random, store)
  const [queue, name, id] = [random.pick(queues), random.pick(queues), random.pick(names)]
  const member = random.pick(['n1', 'n2', 'n3'])
  const run = random.integer(3)
  const claim = { lock: id, session, claim: random.pick(['1', '2']) }
  const dueMs = store.now.timestampMs
  const transactions = (): CoordinationCommand => ({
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
  const fields: { readonly [Command in CoordinationCommand as Command['op']]: Omit<Command, 'op'> } = {
    transactions: { list: [] },
    sweep: {},
    'limit-bytes': { maxBytes: random.pick([3000, 1e6, 1e9]) },
    'open-session': { session: `s${random.integer(5)}`, member, run, beginning: 0, label: random.pick([null, id]) },
    'resume-session': { session, run },
    'end-session': { session, isOrderly: random.chance(0.5), run: maybe(random, [run]) },
    'end-member': { member },
    lock: { ...claim, waits: random.chance(0.8) },
    unlock: { ...claim, run: maybe(random, [run]), token: maybe(random, [store.locks.holderOf(id)?.token ?? 1]) },
    revoke: { lock: id },
    work: { queue, session, slots: random.integer(4) },
    configure: { queue, settings: random.pick(settings) },
    'remove-job': { queue, id },
    'retry-job': { queue, id },
    'remove-jobs': { queue, state: random.pick(jobStates), count: 2 },
    'retry-jobs': { queue, count: 2 },
    'end-pauses': { queue, count: 2 },
    'free-ids': { queue, count: 1 },
    'disk-full': { isFull: random.chance(0.2) },
    silence: { sessions: [session], isSilent: random.chance(0.4) },
    schedule: {
      name,
      timing,
      missed: random.pick(['skip', 'run-once'] as const),
      job: random.pick([null, { queue, group: id }]),
      json: random.pick(texts),
    },
    unschedule: { name },
    due: { name, dueMs: random.pick([dueMs, dueMs, null]), throughMs: dueMs },
  }
  if (random.chance(0.4)) return transactions()
  const op = random.pick(random.chance(0.4) ? ['open-session', 'work', 'lock', 'sweep'] : Object.keys(fields))
  return { op, ...fields[op as keyof typeof fields] } as CoordinationCommand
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
  if (random.chance(0.5)) return { op: 'lock', lock: name, token: store.locks.holderOf(name)?.token ?? 1 }
  return { op: 'key', key: name, modifiedIndex: random.pick([0, store.get(name)?.modifiedIndex ?? 1]) }
}

function changeOf(random: Random, store: StoreView): TransactionChange {
  const [key, json, queue] = [random.pick(names), random.pick(texts), random.pick(queues)]
  const running = store.queues.get(queue)?.jobs.byState.running.all() ?? []
  if (running.length > 0 && random.chance(0.4)) {
    const { id, runs } = random.pick(running)
    const outcome = random.pick(['done', 'failed', 'released'] as const)
    return {
      op: 'finish',
      id,
      token: runs.token,
      queue: maybe(random, [queue]),
      outcome,
      json,
      error: key,
      stack: maybe(random, [key]),
      retryInMs: maybe(random, [null, 0, 100]),
    }
  }
  if (random.chance(0.5))
    return {
      op: 'add',
      queue,
      json,
      id: maybe(random, names),
      group: maybe(random, ['g', 'h']),
      priority: maybe(random, [-1, 1]),
      delayMs: maybe(random, durationsMs),
    }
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

function sessionOf(random: Random, { sessions }: StoreView): string {
  return random.pick(['s0', ...sessions.all().map(({ id }) => id)])
}

function maybe<Value>(random: Random, values: readonly Value[]): Value | undefined {
  return random.chance(0.4) ? random.pick(values) : undefined
}

function several<Value>(random: Random, create: () => Value): readonly Value[] {
  return Array.from({ length: 1 + random.integer(2) }, create)
}
