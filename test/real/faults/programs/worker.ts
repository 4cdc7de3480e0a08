// The clients of a machine, with the real client library: keys, transactions, commands, barriers, jobs, workflows,
// locks and a schedule. Each lane pauses between its calls. After a message from its parent, it only works on jobs.

import { setTimeout as pause } from 'node:timers/promises'
import { type Client, ConditionFailedError, createClient, SidecarError } from '../../../../src/js/client/client.ts'
import type { Version } from '../history.ts'
import {
  barrier,
  call,
  clientOptions,
  commandOf,
  failSometimes,
  history,
  lane,
  markingJson,
  newId,
  node,
  propose,
  quiet,
  random,
  setup,
  steadyLane,
} from './calls.ts'
import {
  apiToken,
  persistent,
  queues,
  receiptPrefix,
  scheduleEveryMs,
  scheduleName,
  shortLock,
  usualTimeoutMs,
} from './settings.ts'
import { placeOrder, workWithEffects } from './workflows.ts'

const { url } = clientOptions
const raft = createClient({ ...clientOptions, json: markingJson })
/** Its session needs pings, and they cross the faulty network. */
const remote = createClient({ ...clientOptions, url: setup.neighbourUrl })
const queue = raft.queue<string, null>(queues.jobs)
const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
const lastTokens = new Map<string, number>()

/** The two orderly ends of a worker: the library stops it, or the application closes its client. */
const stopOnSignals = random.chance(0.5)
if (!stopOnSignals) process.once('SIGTERM', () => raft.close().then(() => process.exit()))

/** The client sends concurrent calls in one request. */
function inBurst(step: () => Promise<void>): Promise<unknown> {
  return Promise.all(Array.from({ length: random.chance(0.1) ? 6 : 1 }, step))
}

type Item = { readonly modifiedIndex: number; readonly value: unknown } | null | undefined

function seenOf(key: string, item: Item) {
  return { key, version: item?.modifiedIndex ?? 0, value: item ? String(item.value) : null }
}

function get(key: string, own: { readonly timeoutMs?: number } = {}) {
  return call(
    'read',
    { keys: [key] },
    async (options) => ({ seen: [seenOf(key, await raft.kv.get(key, options))] }),
    own,
  )
}

async function useKey(): Promise<void> {
  const key = `key/${random.below(3)}`
  if (random.chance(0.2)) return await write(key, null)
  const read = await get(key)
  if (read !== undefined && random.chance(0.5)) await write(key, read.seen[0]?.version ?? 0)
}

async function write(key: string, version: number | null): Promise<void> {
  const condition = version === null ? {} : version === 0 ? ({ ifNoneMatch: '*' } as const) : { ifMatch: version }
  await call('write', { if: version === null ? [] : [{ key, version }], set: [key] }, async (options, id) => {
    try {
      return { index: (await raft.kv.set(key, id, { ...options, ...condition })).modifiedIndex, failed: null }
    } catch (error) {
      if (!(error instanceof ConditionFailedError) || error.committed === null || error.modifiedIndex === null)
        throw error
      return { index: error.committed.index, failed: { key, version: error.modifiedIndex } }
    }
  })
}

/** Reads three keys, and sets two of them if none has changed. */
async function transact(): Promise<void> {
  const keys = random.shuffled([0, 1, 2, 3, 4, 5].map((number) => `account/${number}`)).slice(0, 3)
  const read = await call('read', { keys }, async ({ timeoutMs }) => {
    const items = await readTogether(keys, timeoutMs)
    return { seen: keys.map((key, i) => seenOf(key, items[i])) }
  })
  if (read === undefined) return
  await pause(random.between(0, 200))
  const versions: Version[] = read.seen.map(({ key, version }) => ({ key, version }))
  const set = keys.slice(1)
  await call('transaction', { if: versions, set }, async (options, id) => {
    const conditions = versions.map(({ key, version }) => ({ key, modifiedIndex: version }))
    const then = set.map((key) => ({ set: key, value: id }))
    const { index, failed } = await raft.transaction({ if: conditions, then }, options)
    return {
      index,
      failed: failed ? { key: String(keys[failed.condition]), version: failed.modifiedIndex ?? 0 } : null,
    }
  })
}

/** The client library does not promise that several reads share an index. */
async function readTogether(keys: readonly string[], timeoutMs: number): Promise<readonly Item[]> {
  const answer = await fetch(`${url}/v1/reads?timeout=${timeoutMs}ms`, {
    method: 'POST',
    headers: { authorization: `Bearer ${apiToken}`, 'content-type': 'application/json' },
    body: JSON.stringify({ keys }),
    signal: AbortSignal.timeout(timeoutMs + 2000),
  })
    .then((response) => response.json() as Promise<{ readonly items?: readonly Item[]; readonly code?: string }>)
    .catch(() => ({ items: undefined, code: 'no-answer' }))
  if (answer.items !== undefined) return answer.items
  throw new SidecarError('The read has failed', { code: String(answer.code), outcome: null, status: 0 })
}

/** Half of the commands have a key of their own. These are repeated after a failure, and sometimes without one. */
async function sendCommand(): Promise<void> {
  const command = newId()
  const key = random.chance(0.5) ? { key: command } : null
  for (let isWanted = true; isWanted && !quiet.signal.aborted;) {
    const answer = await propose(raft, command, key ?? {})
    isWanted = key !== null && random.chance(answer === undefined ? 0.8 : 0.2)
  }
}

/** Two commands share a keyed batch. Barriers share a request before it, and another one after its answer. */
async function shareRequests(): Promise<void> {
  const own = { timeoutMs: 2000 }
  const barriers = () => Promise.all([barrier(raft, own), barrier(raft, own)])
  const earlier = barriers()
  const key = newId()
  await Promise.all([propose(raft, key, { ...own, key }), propose(raft, newId(), { ...own, traceparent })])
  await Promise.all([earlier, barriers()])
}

async function addJob(own: { readonly timeoutMs?: number } = {}): Promise<void> {
  const group = random.chance(0.5) ? `group-${random.below(4)}` : null
  await call(
    'job',
    { group },
    async (options, id) => {
      await queue.add(id, { ...options, ...(group === null ? {} : { group }) })
      return null
    },
    own,
  )
}

/** A job that is finished twice, or added twice, leaves two receipts or a changed one. */
function work(): void {
  queue.work(
    async ({ id, data, token, attempt }, { onFinish }) => {
      history.record('attempt', node, { job: id, data, token, attempt })
      await pause(random.between(0, random.chance(0.03) ? 4000 : 200))
      failSometimes()
      onFinish({ set: `${receiptPrefix}${data}/${id}/${token}`, value: null })
      return null
    },
    { slots: 4, graceMs: 200, stopOnSignals, onError: () => {} },
  )
}

async function hold(client: Client, lock: string, longestMs: number): Promise<void> {
  const earlier = lastTokens.get(lock)
  const holding = client.lock(
    lock,
    async ({ signal, fencingToken: token }) => {
      const held = { lock, token, pid: process.pid }
      history.record('held', node, held)
      lastTokens.set(lock, token)
      const fenced = fence(lock, earlier !== undefined && random.chance(0.2) ? earlier : token)
      const wasLost = await pause(random.between(0, longestMs), false, { signal }).catch(() => true)
      history.record('let-go', node, held)
      // A process that was paused would write now.
      if (wasLost) void fenced.then(() => fence(lock, token))
    },
    { again: false, signal: quiet.signal },
  )
  await holding.catch((error: unknown) => {
    if (!(error instanceof SidecarError) && !quiet.signal.aborted) throw error
  })
}

function fence(lock: string, token: number): Promise<unknown> {
  return call('fence', { lock, token }, async (options) => {
    const then = [{ set: `fenced/${lock}`, value: token }]
    const { index, succeeded } = await raft.transaction({ if: [{ lock, fencingToken: token }], then }, options)
    return { index, succeeded }
  })
}

/** Every instance sets the schedule and the queue again and again, which must change nothing. */
function configure(): Promise<unknown> {
  return call('schedule', null, async (options) => {
    await queue.configure({ ...persistent, maxResults: 100 }, options)
    await raft.schedule(scheduleName, { every: scheduleEveryMs, command: commandOf(scheduleName) }, options)
    return null
  })
}

/** The checker of the status judges by the calls that allow the usual time. */
function callPatiently(): Promise<unknown> {
  const own = { timeoutMs: usualTimeoutMs }
  return Promise.all([get('key/0', own), propose(raft, newId(), own), addJob(own)])
}

/** A state machine knows no commands until one of its instances has begun it. */
async function untilMachineHasBegun(): Promise<void> {
  const probe = () =>
    raft.propose({ call: 'ping' }).then(
      ({ result }) => Object(result).value,
      () => false,
    )
  while (!(await probe())) await pause(250)
}

async function coordinate(): Promise<void> {
  while ((await configure()) === undefined) await pause(250)
  work()
  workWithEffects(raft, stopOnSignals)
  await Promise.all([
    steadyLane(1000, callPatiently),
    lane(1000, () => placeOrder(raft)),
    lane(400, transact),
    lane(500, () => inBurst(addJob)),
    lane(1000, () => hold(raft, shortLock, 200)),
    lane(200, () => hold(raft, `long-${random.below(4)}`, 25_000)),
    lane(2000, () => hold(remote, `long-${random.below(4)}`, 15_000)),
    lane(3000, configure),
  ])
}

if (setup.receiver === 'machine') await untilMachineHasBegun()
await Promise.all([
  lane(150, useKey),
  // While the other lanes wait for a node that is cut off, this one keeps asking it.
  lane(200, () => get(`key/${random.below(3)}`, { timeoutMs: 300 })),
  lane(500, () => inBurst(sendCommand)),
  lane(1000, shareRequests),
  coordinate(),
])
history.record('quiet', node, {})
