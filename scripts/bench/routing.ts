// What users see through the examples for HAProxy, nginx and Caddy when something happens to the leader. All timeouts
// are the defaults. Each measurement has a new cluster, because a node hands leadership over only once a minute.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { Client } from '../../src/js/client/client.ts'
import { compileText } from '../build/compile.ts'
import { appSecret } from '../harness/app-secret.ts'
import { type Place, prepareNodes } from '../harness/application-cluster.ts'
import { hostOf } from '../harness/proxies.ts'
import { leaderFaults, RoutedCluster } from '../harness/routed-cluster.ts'
import { Subprocess } from '../harness/subprocess.ts'
import { until } from '../harness/until.ts'
import { type Figures, type Measurement, measureInTurn } from './rounds.ts'
import { inScope } from './scope.ts'
import type { System } from './systems.ts'
import { figuresOf, post, sendUntilCalm } from './users.ts'

export const routingCases = ['faults', 'transferred', 'replay'] as const

type Counters = Awaited<ReturnType<typeof startCounters>>
type Machine = Counters['nodes'][number]

interface Scene {
  /** Runs before the load. */
  readonly prepare?: (cluster: Counters) => unknown
  readonly disturb: (cluster: Counters, leader: Machine) => Promise<unknown>
  /** The users go on for at least this long after the disturbance has begun. */
  readonly leastMs: number
  /** Whether it also times `events()` at the leader's node. */
  readonly hasWatcher?: boolean
}

/** The load begins this long before the disturbance, which then meets requests in progress and open connections. */
const leadMs = 500
/** With this many commands for each second of a replay, no batch takes so long that the application seems to hang. */
const replayedPerSecond = 1000

const plannedChanges: Record<string, Scene['disturb']> = {
  'a transfer': (_, { client }) => client.transfer(),
  'the node restarts': (cluster, { id }) => cluster.restartSidecars([id], 'SIGTERM'),
  'the application restarts': (_, { application }) => application.stop('SIGTERM').then(() => application.start()),
}

function scenesOf(name: (typeof routingCases)[number], replaySeconds: number): Map<string, Scene> {
  const scenes = new Map<string, Scene>()
  if (name === 'transferred') {
    const prepare = async (cluster: Counters) => (await cluster.leader()).client.transfer()
    return scenes.set(name, { prepare, disturb: leaderFaults['the application is killed'], leastMs: 4000 })
  }
  if (name === 'replay') {
    async function prepare(cluster: Counters): Promise<void> {
      for (let second = 0; second < replaySeconds; second++)
        await cluster.client().proposeBatch(Array(replayedPerSecond).fill(1), { timeoutMs: 60_000 })
      for (const { client } of cluster.nodes) await client.barrier({ timeoutMs: 60_000 })
    }
    async function disturb({ processes }: Counters, { id, application }: Machine): Promise<void> {
      await application.stop()
      application.start(replaySeconds)
      await processes.caughtUp(id)
    }
    return scenes.set(name, { prepare, disturb, leastMs: replaySeconds * 1000 })
  }
  const slowDown = (cluster: Counters) => Object.assign(cluster, { checkDelayMs: 300 })
  for (const [title, disturb] of Object.entries(plannedChanges)) {
    scenes.set(title, { disturb, leastMs: 2000 })
    scenes.set(`${title}, slow checks`, { prepare: slowDown, disturb, leastMs: 2000 })
  }
  for (const [title, disturb] of Object.entries(leaderFaults)) {
    const hasWatcher = title === 'the node is killed' || title === 'the node is frozen'
    scenes.set(title, { disturb, leastMs: 4000, hasWatcher })
  }
  return scenes
}

export async function measureRouting(
  systems: readonly System[],
  name: (typeof routingCases)[number],
  { replaySeconds, rounds }: { readonly replaySeconds: number; readonly rounds: number },
): Promise<Measurement[]> {
  const counter = await compileText('bench-web-counter', "import './scripts/bench/programs/web-counter.ts'")
  return await measureInTurn(systems, scenesOf(name, replaySeconds), rounds, ({ checkout = '' }, scene) =>
    inScope(async (own) => measureScene(own(await startCounters(checkout, counter)), scene)),
  )
}

async function measureScene(cluster: Counters, { prepare, disturb, leastMs, hasWatcher }: Scene): Promise<Figures> {
  await Promise.all(cluster.proxies.map(({ url }) => sendUntilCalm(url, 0)))
  await prepare?.(cluster)
  const leader = await cluster.leader()
  for (const { name, url } of cluster.proxies)
    await until(`${name} to reach the leader`, async () => (await post(url)) === String(leader.port))

  const stopWatching = hasWatcher ? await watchLeader(leader.client) : null
  // The random part keeps the disturbance from always meeting the same phase of the requests and the checks.
  const waitMs = leadMs * (1 + Math.random())
  const loads = Promise.all(cluster.proxies.map(({ url }) => sendUntilCalm(url, waitMs + leastMs)))
  const beginning = pause(waitMs).then(() => performance.now())
  const [sent, beganMs] = await Promise.all([loads, beginning, beginning.then(() => disturb(cluster, leader))])
  assert.deepEqual(cluster.surprises, [])
  const figures: Record<string, number> = {}
  for (const [at, { name }] of cluster.proxies.entries())
    for (const [figure, value] of Object.entries(figuresOf(sent[at] ?? [], beganMs)))
      figures[`${figure}/${name}`] = value
  if (stopWatching !== null) figures['names a leader ms/events()'] = stopWatching() - beganMs
  return figures
}

/** Resolves when `events()` names a leader. The result ends the watch, and tells until when it has named one. */
async function watchLeader(client: Client): Promise<() => number> {
  const abort = new AbortController()
  let state: { readonly lostMs: number | null } | null = null
  async function watch(): Promise<void> {
    for await (const event of client.events({ signal: abort.signal }))
      if (event.type === 'leader')
        state = { lostMs: event.data.leader === null ? (state?.lostMs ?? performance.now()) : null }
  }
  // A watch that fails before the end reports no loss, so the figure shows it.
  watch().catch(() => {})
  await until('events() to name a leader', () => state?.lostMs === null)
  return () => {
    abort.abort()
    return state?.lostMs ?? performance.now()
  }
}

async function startCounters(checkout: string, program: string) {
  function application({ id, sidecar, port }: Place) {
    const counter = new Subprocess(`the application ${id}`)
    function start(slowSeconds = 0): void {
      const numbers = [sidecar.apiPort, port, slowSeconds * replayedPerSecond, slowSeconds * 1000]
      const args = [checkout, hostOf(Number(id.slice(1)) - 1), ...numbers.map(String)]
      counter.run([process.execPath, program, ...args], { env: { ...process.env, APP_SECRET: appSecret } })
    }
    return Object.assign(counter, { start })
  }
  const nodes = await prepareNodes({
    program: join(checkout, 'dist/main.js'),
    application,
    // A snapshot would shorten the replay.
    env: (_id, { statusPort }) => ({ STATUS_LISTEN: `127.0.0.1:${statusPort}`, SNAPSHOT_THRESHOLD: '1000000000' }),
  })
  return await RoutedCluster.start(nodes)
}
