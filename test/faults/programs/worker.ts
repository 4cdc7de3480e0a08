// The clients of a machine, with the real client library: keys, transactions, commands, jobs, locks and a schedule.
// Each lane waits for its calls, and pauses between them. After a message from its parent, it only works on jobs.

import { setTimeout as pause } from 'node:timers/promises'
import { type Client, ConditionFailedError, createClient, SidecarError } from '../../../src/client/client.ts'
import { Random } from '../../sim/world/random.ts'
import { type Calls, HistoryFile, type Kind, type Version } from '../history.ts'
import { apiPort, apiToken, queueName, receiptPrefix, scheduleEveryMs, scheduleName, shortLock } from './settings.ts'

const [node = '', historyPath = '', seed = '', slowness = '', neighbourUrl = ''] = process.argv.slice(2)
const name = `${node}.${process.pid}`
const url = `http://127.0.0.1:${apiPort}`
const history = new HistoryFile(historyPath)
const random = new Random(Number(seed), name)
const common = { token: apiToken, label: name, onError: (error: unknown) => console.error(String(error)) }
const raft = createClient({ url, ...common })
/** Its session needs pings, and they cross the faulty network. */
const remote = createClient({ url: neighbourUrl, ...common })
const queue = raft.queue<string, null>(queueName)
const quiet = new AbortController()
const lastTokens = new Map<string, number>()
let calls = 0

process.on('message', () => quiet.abort())
/** The two orderly ends of a worker: the library stops it, or the application closes its client. */
const stopOnSignals = random.chance(0.5)
if (!stopOnSignals) process.once('SIGTERM', () => raft.close().then(() => process.exit()))

type Send<K extends Kind> = (options: { readonly timeoutMs: number }, id: string) => Promise<Calls[K]['output']>

/** Records one call. Resolves with undefined when it has failed. */
async function call<K extends Kind>(kind: K, input: Calls[K]['input'], send: Send<K>) {
  const id = `${name}.${++calls}`
  history.called(id, node, kind, input)
  try {
    const output = await send({ timeoutMs: random.pick([300, 2000, 8000]) }, id)
    history.returned(id, 'ok', output, null)
    return output
  } catch (error) {
    if (!(error instanceof SidecarError)) throw error
    if (kind === 'command' && error.committed !== null)
      history.returned(id, 'ok', { index: error.committed.index, count: null }, error.code)
    else history.returned(id, error.outcome === 'not_applied' ? 'refused' : 'unknown', null, error.code)
    return undefined
  }
}

async function lane(meanPauseMs: number, step: () => Promise<unknown>): Promise<void> {
  while (!quiet.signal.aborted) {
    await step()
    await pause(random.between(0, 2 * meanPauseMs * Number(slowness)), null, quiet).catch(() => {})
  }
}

/** The client sends concurrent calls in one request. */
function inBurst(step: () => Promise<void>): Promise<unknown> {
  return Promise.all(Array.from({ length: random.chance(0.1) ? 6 : 1 }, step))
}

type Item = { readonly modifiedIndex: number; readonly value: unknown } | null | undefined

function seenOf(key: string, item: Item) {
  return { key, version: item?.modifiedIndex ?? 0, value: item ? String(item.value) : null }
}

function get(key: string, own: { readonly timeoutMs?: number } = {}) {
  return call('read', { keys: [key] }, async (options) => ({
    seen: [seenOf(key, await raft.kv.get(key, { ...options, ...own }))],
  }))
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
async function propose(): Promise<void> {
  const command = `${name}.${calls + 1}`
  const key = random.chance(0.5) ? { key: command } : null
  for (let isWanted = true; isWanted && !quiet.signal.aborted; ) {
    const answer = await call('command', { command }, async (options) => {
      const { index, result } = await raft.propose<number>(command, { ...options, ...key })
      return { index, count: result }
    })
    isWanted = key !== null && random.chance(answer === undefined ? 0.8 : 0.2)
  }
}

async function addJob(): Promise<void> {
  const group = random.chance(0.5) ? `group-${random.below(4)}` : null
  await call('job', { group }, async (options, id) => {
    await queue.add(id, { ...options, ...(group === null ? {} : { group }) })
    return null
  })
}

/** A job that is finished twice, or added twice, leaves two receipts or a changed one. */
function work(): void {
  queue.work(
    async ({ id, data, token, attempt }, { onFinish }) => {
      history.record('attempt', node, { job: id, data, token, attempt })
      await pause(random.between(0, random.chance(0.03) ? 4000 : 200))
      if (random.chance(0.1)) throw new Error('The job fails on purpose')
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
    await queue.configure({ attempts: 1000, minBackoff: 100, maxBackoff: 1000, maxResults: 100 }, options)
    await raft.schedule(scheduleName, { every: scheduleEveryMs, command: scheduleName }, options)
    return null
  })
}

/** A cluster of release 0.4 has only keys and commands. */
async function coordinate(): Promise<void> {
  while (((await raft.status().catch(() => null))?.clusterVersion ?? 0) < 6) await pause(250)
  while ((await configure()) === undefined) await pause(250)
  work()
  await Promise.all([
    lane(400, transact),
    lane(500, () => inBurst(addJob)),
    lane(1000, () => hold(raft, shortLock, 200)),
    lane(200, () => hold(raft, `long-${random.below(4)}`, 25_000)),
    lane(2000, () => hold(remote, `long-${random.below(4)}`, 15_000)),
    lane(3000, configure),
  ])
}

await Promise.all([
  lane(150, useKey),
  // While the other lanes wait for a node that is cut off, this one keeps asking it.
  lane(200, () => get(`key/${random.below(3)}`, { timeoutMs: 300 })),
  lane(300, () => inBurst(propose)),
  coordinate(),
])
history.record('quiet', node, {})
