// The limits that one request can reach alone: lengths, numbers, counts and sizes. Each builder gets an excess, and
// returns a request that is at its limit for 0, and just past it for 1.

import {
  maxAwaitedMessages,
  maxHoldReasonLength,
  maxStepNameLength,
  maxWaits,
} from '../../../../src/common/workflow.ts'
import { maxLimit } from '../../../../src/server/api/http/parameters.ts'
import { maxJsonDepth } from '../../../../src/server/json/json.ts'
import { maxKeyBytes } from '../../../../src/server/store/command.ts'
import { maxPlainNameLength } from '../../../../src/server/store/commands/fields.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import { maxHistory } from '../../../../src/server/store/jobs/job.ts'
import { characters, jsonBytesOf, nested, textOfBytes, textOfJsonBytes, textOfLength, times } from './texts.ts'
import { type Request, type Trial, transaction, worker } from './trial.ts'

interface Running {
  readonly id: string
  readonly queue: string
  readonly token: number
}

/** Values at a limit, or past it by the excess. */
function valuesOf(trial: Trial, excess: number, { id, queue, token }: Running) {
  const character = trial.random.pick(characters)
  const text = (length: number) => textOfLength(character, length + excess, `${trial.newName()}.`)
  return {
    trial,
    excess,
    character,
    text,
    name: text(limits.nameLength),
    stepName: text(maxStepNameLength),
    plainName: textOfLength('x', maxPlainNameLength + excess, `${trial.newName()}.`),
    duration: `${limits.durationMs + excess}ms`,
    // A zone behind UTC reaches past the year 9999.
    time: new Date(limits.unixMs + excess - 60_000).toISOString().replace('Z', '-00:01'),
    count: limits.count + excess,
    deep: nested(maxJsonDepth + excess),
    add: { addJob: 'added', data: 0 },
    update: { updateJob: id, queue },
    finish: { finishJob: id, queue, token },
    send: { sendMessage: id, queue, name: 'message' },
    parent: { job: id, queue, token, step: 'step', position: 0 },
  }
}

type Values = ReturnType<typeof valuesOf>
type Builders<Built> = Readonly<Record<string, readonly ((values: Values) => Built)[]>>

const sleep = (name: string, duration = '1h') => ({ kind: 'sleep', name, for: duration })
const waitForAny = (messages: readonly string[]) => ({ kind: 'message', name: 'any', for: '1h', messages })
const entries = (count: number) => Object.fromEntries(times(count, (at) => [`e${at}`, 0]))

/** Changes of a transaction, by their limit. */
const changes = {
  keyBytes: [({ character, excess, trial }) => ({ set: keyOf(trial, character, maxKeyBytes + excess), value: 0 })],
  nameLength: [
    ({ add, name }) => ({ ...add, id: name }),
    ({ add, name }) => ({ ...add, name }),
    ({ add, name }) => ({ ...add, group: name }),
    ({ add, name }) => ({ ...add, unique: name }),
    ({ add, name }) => ({ ...add, onFailure: { queue: 'failures', name } }),
    ({ add, parent, name }) => ({ ...add, parent: { ...parent, step: name } }),
    ({ update, name }) => ({ ...update, meta: { [name]: 0 } }),
    ({ finish, name }) => ({ ...finish, error: 'e', step: name, failedStep: name }),
  ],
  plainNameLength: [({ add, plainName }) => ({ ...add, addJob: plainName })],
  maxStepNameLength: [
    ({ send, stepName }) => ({ ...send, name: stepName }),
    ({ finish, stepName }) => ({ ...finish, waits: [sleep(stepName, '0s')] }),
    ({ finish, stepName }) => ({ ...finish, snooze: '1h', held: { reason: 'r', step: stepName } }),
    ({ finish, text }) => ({
      ...finish,
      waits: [waitForAny(times(maxAwaitedMessages, () => text(maxStepNameLength)))],
    }),
  ],
  jsonDepth: [
    ({ trial, deep }) => ({ set: trial.newName(), value: deep }),
    ({ add, deep }) => ({ ...add, data: deep }),
    ({ send, deep }) => ({ ...send, value: deep }),
    ({ finish, deep }) => ({ ...finish, result: deep }),
    ({ update, excess }) => ({ ...update, meta: { deep: nested(maxJsonDepth - 1 + excess) } }),
  ],
  durationMs: [
    ({ trial, duration }) => ({ set: trial.newName(), value: 0, ttl: duration }),
    ...['delay', 'minBackoff', 'maxBackoff', 'maxRun', 'keep', 'expires'].map(
      (option) =>
        ({ add, duration }: Values) => ({ ...add, [option]: duration }),
    ),
    ({ finish, duration }) => ({ ...finish, snooze: duration }),
    ({ finish, duration }) => ({ ...finish, error: 'e', retryIn: duration }),
    ({ finish, duration }) => ({ ...finish, waits: [sleep('long', duration)] }),
  ],
  unixMs: [({ add, time }) => ({ ...add, at: time, expires: `${limits.durationMs}ms` })],
  count: [
    ({ add, count }) => ({ ...add, attempts: count }),
    ({ add, count }) => ({ ...add, priority: count }),
    ({ update, count }) => ({ ...update, priority: -count }),
  ],
  patchEntries: [
    ({ add, excess }) => ({ ...add, meta: entries(limits.patchEntries + excess) }),
    ({ update, excess }) => ({ ...update, meta: entries(limits.patchEntries - 1 + excess), deleteMeta: ['gone'] }),
    ({ finish, excess }) => ({ ...finish, deleteMeta: times(limits.patchEntries + excess, String) }),
  ],
  children: [({ add, parent, excess }) => ({ ...add, parent: { ...parent, position: limits.children - 1 + excess } })],
  maxWaits: [({ finish, excess }) => ({ ...finish, waits: times(maxWaits + excess, (at) => sleep(`${at}`)) })],
  maxAwaitedMessages: [
    ({ finish, excess }) => ({ ...finish, waits: [waitForAny(times(maxAwaitedMessages + excess, String))] }),
  ],
  outcomeNumber: [
    ({ finish, excess }) => ({
      ...finish,
      waits: [sleep('a', '0s'), sleep('b', '0s')],
      nextOutcome: limits.outcomeNumber + excess,
    }),
  ],
  itemsPerEntry: [({ excess }) => ({ takeJobs: 'empty', session: worker, count: limits.itemsPerEntry + excess })],
} satisfies Builders<object>

/** The store keeps the beginning of a longer text, so these are accepted past their limit too. */
const shortened = {
  errorLength: [({ finish, text }) => transaction([{ ...finish, error: text(limits.errorLength), retryIn: 'never' }])],
  stackLength: [({ finish, text }) => transaction([{ ...finish, error: 'e', stack: text(limits.stackLength) }])],
  maxHoldReasonLength: [
    ({ finish, text }) => transaction([{ ...finish, snooze: '1h', held: { reason: text(maxHoldReasonLength) } }]),
  ],
  backupFailureLength: [
    ({ text }) => ({ to: 'POST /v1/backups', body: { failure: text(limits.backupFailureLength) } }),
  ],
} satisfies Builders<Request>

const configure = (body: object): Request => ({ to: 'PUT /v1/queues/configured', body })
const schedule = (name: string, timing: object, job: object = {}): Request => ({
  to: `PUT /v1/schedules/${name}`,
  body: { ...timing, job: { queue: 'scheduled', ...job } },
})

/** Whole requests, by their limit. */
const requests = {
  changes: [
    ({ excess }) => transaction(times(limits.changes + excess, (at) => ({ delete: `${at}` }))),
    ({ excess }) => ({
      to: 'POST /v1/transactions',
      body: { if: times(limits.changes + excess, (at) => ({ key: `no ${at}`, modifiedIndex: 0 })), then: [] },
    }),
  ],
  commandBytes: [
    (values) => filled(values, (text) => transaction([{ set: 'large', value: text }])),
    (values) => filled(values, (text) => ({ to: 'POST /v1/jobs/added', body: text })),
    (values) => filled(values, (text) => transaction([{ ...values.finish, result: text }])),
  ],
  keyBytes: [
    ({ character, excess, trial }) => ({
      to: `PUT /v1/kv/${encodeURIComponent(keyOf(trial, character, maxKeyBytes + excess))}`,
      body: 0,
    }),
  ],
  nameLength: [
    ({ name }) => ({ to: `POST /v1/locks/${encodeURIComponent(name)}?session=${worker}` }),
    ({ name }) => ({ to: `POST /v1/jobs/added?id=${encodeURIComponent(name)}`, body: 0 }),
    ({ name }) => schedule('named', { every: '1d' }, { name, group: name, unique: name }),
  ],
  plainNameLength: [
    ({ plainName }) => schedule(plainName, { every: '1d' }),
    ({ plainName }) => configure({ onFailure: { queue: plainName } }),
  ],
  jsonDepth: [
    ({ deep }) => ({ to: 'PUT /v1/kv/deep', body: deep }),
    ({ deep }) => schedule('deep', { every: '1d' }, { data: deep }),
  ],
  durationMs: [
    ({ duration }) => schedule('rare', { every: duration }),
    ({ duration }) => configure({ pauseFor: duration, keepResults: duration, rate: `1/${duration}` }),
  ],
  unixMs: [({ time }) => schedule('late', { at: time })],
  count: [({ count }) => configure({ attempts: count, maxWaiting: count, concurrency: count })],
  rate: [
    ({ excess }) => configure({ rate: `${limits.rate + excess}/1s` }),
    ({ excess }) => configure({ groupRate: `${limits.rate + excess}/1s` }),
  ],
  slots: [({ excess }) => ({ to: `POST /v1/jobs/worked/work?session=${worker}&slots=${limits.slots + excess}` })],
  pageItems: [({ excess }) => ({ to: `GET /v1/jobs/added?limit=${maxLimit + excess}` })],
} satisfies Builders<Request>

export const fieldLimits = [...Object.keys({ ...changes, ...shortened, ...requests }), 'history']

/** Every builder alone, at its limit and past it. */
export async function sendEachField(trial: Trial): Promise<void> {
  await trial.start()
  let nextJob = runningJobs(trial)
  const ofChanges = all<object>(changes).map((build) => (values: Values) => transaction([build(values)]))
  for (const build of [...ofChanges, ...all<Request>(shortened), ...all<Request>(requests)]) {
    const isShortened = all<Request>(shortened).includes(build)
    for (const excess of [1, 0]) {
      const request = build(valuesOf(trial, excess, await nextJob()))
      await trial.send(request, excess === 0 || isShortened ? 'accepted' : 'refused')
    }
    // Each later check would write and load the large values again.
    if (trial.store.sizeBytes < 50_000) continue
    await trial.start()
    nextJob = runningJobs(trial)
  }
  await failRepeatedly(trial)
}

/** Transactions of several changes at their limits. In some of them, one change is past its limit. */
export async function combineFields(trial: Trial): Promise<void> {
  const { random } = trial
  await trial.start()
  const nextJob = runningJobs(trial)
  const queues = new Set(['added', 'failures', 'unread'])
  for (let round = 0; round < 12; round++) {
    const count = 2 + random.integer(6)
    const pastAt = random.chance(0.3) ? random.integer(count) : null
    const then: object[] = []
    for (let at = 0; at < count; at++) {
      const job = await nextJob()
      queues.add(job.queue)
      then.push(random.pick(all<object>(changes))(valuesOf(trial, Number(at === pastAt), job)))
    }
    const fits = pastAt === null && jsonBytesOf({ then }) <= trial.settings.maxCommandBytes
    await trial.send(transaction(then), fits ? 'accepted' : 'refused')
  }
  // The store builds records and jobs of its own from these values, when waits end and when jobs fail.
  await trial.pass(random.pick([1, limits.durationMs]))
  for (const queue of queues) {
    await trial.send(transaction([{ takeJobs: queue, session: worker, count: limits.changes }]), 'accepted')
    const running = trial.store.queues.get(queue)?.jobs.byState.running.all() ?? []
    const ends = running.slice(0, limits.changes).map(({ id, runs: { token } }) => ({
      finishJob: id,
      queue,
      token,
      ...random.pick([{ result: 0 }, { error: 'e', retryIn: 'never' }]),
    }))
    await trial.send(transaction(ends), 'accepted')
  }
}

async function failRepeatedly(trial: Trial): Promise<void> {
  const queue = 'failing'
  await trial.send(transaction([{ addJob: queue, id: 'a', data: 0, attempts: limits.count }]), 'accepted')
  for (let attempt = 0; attempt <= maxHistory; attempt++) {
    await trial.send(transaction([{ takeJobs: queue, session: worker, count: 1 }]), 'accepted')
    const token = trial.store.queues.get(queue)?.jobs.get('a')?.runs.token
    await trial.send(transaction([{ finishJob: 'a', queue, token, release: true }]), 'accepted')
  }
}

/** Returns a function that gives another running job at each call. */
function runningJobs(trial: Trial): () => Promise<Running> {
  const unused: Running[] = []
  return async () => {
    if (unused.length === 0) {
      const queue = `running.${trial.newName()}`
      const targets = { onFailure: { queue: 'failures' }, onUnread: { queue: 'unread' } }
      await trial.send({ to: `PUT /v1/queues/${queue}`, body: targets }, 'accepted')
      const adds = times(20, () => ({ addJob: queue, data: 0 }))
      await trial.send(transaction(adds), 'accepted')
      await trial.send(transaction([{ takeJobs: queue, session: worker, count: adds.length }]), 'accepted')
      for (const { id, runs } of trial.store.queues.get(queue)?.jobs.byState.running.all() ?? [])
        unused.push({ id, queue, token: runs.token })
    }
    return unused.pop() as Running
  }
}

function all<Built>(builders: Builders<Built>): readonly ((values: Values) => Built)[] {
  return Object.values(builders).flat()
}

function keyOf(trial: Trial, character: string, sizeBytes: number): string {
  const start = trial.newName()
  return start + textOfBytes(character, sizeBytes - start.length)
}

/** The request with a text that brings its body to the size of the largest command. */
function filled({ trial, character, excess }: Values, build: (text: string) => Request): Request {
  return build(textOfJsonBytes(character, trial.settings.maxCommandBytes + excess - jsonBytesOf(build('').body)))
}
