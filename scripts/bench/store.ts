// What expiring keys, locks and watches cost, each beside a cluster without them.

import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { project } from '../build/compile.ts'
import { cpuMs } from '../harness/process-usage.ts'
import { until } from '../harness/until.ts'
import { Cluster } from './cluster.ts'
import { http } from './connection.ts'
import { Load, loadFor } from './load.ts'
import { profile } from './profiles.ts'
import { Program } from './program.ts'
import { builtClient } from './programs/serve.ts'
import type { Watchers } from './programs/watchers.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { System } from './systems.ts'
import { byRole, commandBytes, measureCalls, memoryOf } from './throughput.ts'

const keysPerTransaction = 100
const locksPerSession = 10
const watchedKeys = 100

export function measureExpiry(system: System, keys: number, turns: Turns): Promise<Measurement[]> {
  return inScope(async (own) => {
    const cluster = own(await Cluster.start({ ...system, name: `${keys.toLocaleString('en')} keys` }))
    const transaction = (number: number) => {
      const first = number * keysPerTransaction
      const length = Math.min(keysPerTransaction, keys - first)
      const changes = Array.from({ length }, (_, at) => `{"set":"k${first + at}","value":1,"ttl":"12h"}`)
      return http('POST', '/v1/transactions', `{"then":[${changes.join(',')}]}`)
    }
    await new Load((await cluster.leader()).apiPort, 8, transaction, keys / keysPerTransaction).end()
    return await measureIdle(own, 'expiry', cluster, turns)
  })
}

/** All sessions use the leader, which is the worst case for the memory of a node. */
export function measureLocks(system: System, locks: number, turns: Turns): Promise<Measurement[]> {
  return inScope(async (own) => {
    const cluster = own(await Cluster.start({ ...system, name: `${locks.toLocaleString('en')} locks` }))
    const { apiPort } = await cluster.leader()
    const post = (path: string) => fetch(`http://127.0.0.1:${apiPort}${path}`, { method: 'POST' })
    let held = 0
    for (let first = 0; first < locks; first += locksPerSession) {
      const session = await openSession(await post('/v1/sessions'), (change) => {
        held += change
      })
      const take = async (_: unknown, at: number) => {
        const response = await post(`/v1/locks/lock-${first + at}?session=${session}`)
        assert.equal(response.status, 202, await response.text())
      }
      await Promise.all(Array.from({ length: Math.min(locksPerSession, locks - first) }, take))
    }
    await until('all locks to be held', () => held === locks)
    const measurements = await measureIdle(own, 'locks', cluster, turns)
    assert.equal(held, locks, 'Locks were lost during the measurement')
    return measurements
  })
}

/** Resolves with the id. `count` gets each change of the number of locks that the session holds. */
function openSession({ body }: Response, count: (change: number) => void): Promise<string> {
  return new Promise((resolve, reject) => {
    let held = 0
    let rest = ''
    const read = async () => {
      for await (const bytes of body ?? []) {
        const events = (rest + Buffer.from(bytes).toString()).split('\n\n')
        rest = events.pop() ?? ''
        for (const event of events) {
          const [, name, data = ''] = /^event: (\w+)\ndata: (.*)/.exec(event) ?? []
          if (name === 'session') resolve(JSON.parse(data).id)
          const change = Number(name === 'held') - Number(name === 'lost')
          held += change
          count(change)
        }
      }
      throw new Error(`Cannot open a session: ${rest}`)
    }
    read().catch((error) => {
      count(-held)
      reject(error)
    })
  })
}

async function measureIdle(
  own: Own,
  title: string,
  filled: Cluster,
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  const clusters = [filled, own(await Cluster.start({ ...filled.system, name: 'empty' }))]
  for (const cluster of clusters) await cluster.settle()
  // A node that has just started still compiles code, which would make the empty cluster look expensive.
  await pause(warmUpMs)
  const commitIndex = async (cluster: Cluster) =>
    (await own(builtClient(project, (await cluster.leader()).apiPort)).status()).commitIndex
  const indexes = await Promise.all(clusters.map(commitIndex))
  const beganMs = performance.now()
  const cpu = await measureInTurn(clusters, new Map([[`${title}: CPU`, null]]), rounds, async (cluster) => {
    const leader = await cluster.leader()
    const before = byRole(cluster, leader, cpuMs)
    await pause(forMs)
    const after = byRole(cluster, leader, cpuMs)
    const percent = (role: keyof typeof after) => (100 * (after[role] - before[role])) / forMs
    return { 'leader %': percent('leader'), 'follower %': percent('follower') }
  })
  // Entries are counted over all rounds, because a median would hide rare ones.
  const sizes = await measureInTurn(clusters, new Map([[`${title}: size`, null]]), 1, async (cluster) => ({
    ...(await memoryOf(cluster)),
    'new entries': (await commitIndex(cluster)) - (indexes[clusters.indexOf(cluster)] ?? Number.NaN),
    'in seconds': (performance.now() - beganMs) / 1000,
  }))
  await profile(filled, title, {}, pause)
  return [...cpu, ...sizes]
}

/** The writes and the watches use the leader. The written keys are outside the watched prefix, or inside it. */
export function measureWatches(
  system: System,
  watches: number,
  clients: readonly number[],
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const cluster = own(await Cluster.start(system))
    const leader = await cluster.leader()
    const watchers = own(await Program.start<Watchers>('watchers', [leader.apiPort]))
    const requests = cluster.requests('keys', watchedKeys, commandBytes)

    async function measure(
      count: number,
      { prefix, writers }: { prefix: string; writers: number },
      forMs: number,
    ): Promise<Figures> {
      await watchers.call('open', { prefix, count })
      await cluster.settle()
      let writes = 0
      const write = (number: number) => {
        writes++
        return requests(number)
      }
      const load = measureCalls(cluster, leader, [watchers.pid], () => loadFor(leader.apiPort, writers, write, forMs))
      // The watches must close even if the load was interrupted.
      await Promise.allSettled([load])
      const { changes, resets, lagMs } = await watchers.call('close', prefix)
      const { 'p50 ms': _p50, 'follower µs': _follower, 'client µs': _client, ...figures } = await load
      if (count === 0) return figures
      // The watchers write one more key when they close.
      return { ...figures, 'events %': (100 * changes) / (prefix === 'k' ? writes + 1 : 1), resets, 'lag ms': lagMs }
    }

    await loadFor(leader.apiPort, 64, requests, warmUpMs)
    const subjects = [
      { name: `${watches.toLocaleString('en')} watches`, count: watches },
      { name: 'no watch', count: 0 },
    ]
    const cases = new Map<string, { prefix: string; writers: number }>()
    for (const writers of clients) {
      cases.set(`outside ${writers}`, { prefix: 'other', writers })
      cases.set(`inside ${writers}`, { prefix: 'k', writers })
    }
    const measurements = await measureInTurn(subjects, cases, rounds, ({ count }, of) => measure(count, of, forMs))
    for (const [title, of] of cases) await profile(cluster, title, {}, (forMs) => measure(watches, of, forMs))
    return measurements
  })
}
