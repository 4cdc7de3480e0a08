// The scenarios that must outlast a session or an election.

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { validMs } from '../../../../src/server/node/services/sessions/local-session.ts'
import type { Call, Scope } from '../protocol.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'
import { runStep } from './steps.ts'

/** Moves the monotonic clock of a node an hour ahead at SIGUSR2, as the sleep of a Mac does. */
const jumpingClock = `
const now = performance.now.bind(performance)
process.on('SIGUSR2', () => (performance.now = () => now() + 3_600_000))`

export const outages: Scenarios = {
  async 'a process that is paused during a restart loses its job, is told so, and keeps the slot'(s) {
    const cluster = await s.startCluster({ size: 1 })
    const [driver] = await Promise.all([s.start(), cluster.serve()])
    const { worker, attempt } = await s.running({ attempts: 1 })
    driver.signal('SIGSTOP')
    await cluster.kill('n1')
    cluster.start('n1')
    await cluster.serve()
    await s.jobWhen('a', 'failed')
    driver.signal('SIGCONT')
    assert.equal(await attempt.call('aborted'), 'session-ended')
    await s.add('b', { attempts: 1 })
    await s.outlast(1000)
    assert.equal(worker.scopes.length, 1)
    attempt.end('return')
    ;(await worker.next()).end('return')
    assertHas(await s.jobWhen('b', 'done'), { attempts: 1 })
    assertHas(await s.job('a'), { state: 'failed' })
  },

  async 'a holder is told to stop when its sidecar falls silent'(s) {
    const cluster = await s.startCluster({ size: 1 })
    await Promise.all([s.start(), cluster.serve()])
    const lock = s.lock()
    const holder = await lock.next()
    cluster.signal('n1', 'SIGSTOP')
    assert.equal(await holder.call('aborted'), 'lock-lost')
    cluster.signal('n1', 'SIGCONT')
    holder.end('return')
    assert.ok(Number((await lock.next()).given.fencingToken) > Number(holder.given.fencingToken))
  },

  async 'a holder is told to stop when its sidecar falls silent after a sleep that only the sidecar has counted'(s) {
    const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(jumpingClock)}`
    const cluster = await s.startCluster({ size: 1, env: () => ({ NODE_OPTIONS }) })
    await Promise.all([s.start(), cluster.serve()])
    const lock = s.lock()
    const before = await lock.next()
    cluster.signal('n1', 'SIGUSR2')
    assert.equal(await before.call('aborted'), 'lock-lost')
    before.end('return')
    const holder = await lock.next()
    cluster.signal('n1', 'SIGSTOP')
    // A client that still trusts its first comparison of the clocks would wait for an hour.
    assert.equal(await holder.call('aborted'), 'lock-lost')
    cluster.signal('n1', 'SIGCONT')
  },

  async 'a step waits while its node is down, and runs in the same attempt after the restart'(s) {
    const cluster = await s.startCluster({ size: 1 })
    await Promise.all([s.start(), cluster.serve()])
    const [holder, { attempt }] = await Promise.all([s.lock().next(), afterFirstStep(s)])
    await cluster.kill('n1')
    const step = await unconfirmedStep(holder, attempt)
    cluster.start('n1')
    ;(await step.next()).end('return', { value: 'shipped' })
    assert.equal(await step.value(), 'shipped')
    attempt.end('return')
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
  },

  async 'a job that is cancelled while its node is frozen does not begin its next step'(s) {
    const { cluster, own } = await startOnThree(s, ([url]) => url)
    const [holder, { attempt }] = await Promise.all([s.lock().next(), afterFirstStep(s)])
    cluster.signal(own.id, 'SIGSTOP')
    // The node may have asked a quorum just before it froze. That answer rightly confirms the session for this long.
    const expired = sleep(validMs + 100)
    await s.ask(`jobs/${s.name}/a`, 'DELETE')
    const step = await unconfirmedStep(holder, attempt)
    await expired
    cluster.signal(own.id, 'SIGCONT')
    await assert.rejects(step.next(), /has ended/)
    await assert.rejects(step.value())
  },

  async 'a fail-over doubles no add, and ends no job'(s) {
    const cluster = await s.startCluster({ size: 3 })
    await cluster.serve()
    const leader = await cluster.leader()
    s.url = cluster.sidecars.find((node) => node !== leader)?.apiUrl ?? ''
    await s.start()
    const { attempt } = await s.running()
    const queue = `${s.name}-more`
    let added = 0
    let isOver = false
    const adders = Array.from({ length: 8 }, async () => {
      for (; !isOver; added++) await s.call('add', { queue, data: 0 })
    })
    await until(() => added > 20)
    await cluster.kill(leader.id)
    attempt.end('return', { value: 'kept' })
    assert.equal(await s.queue('result', { id: 'a' }), 'kept')
    isOver = true
    await Promise.all(adders)
    assertHas(await s.ask(`queues/${queue}`), { waiting: added })
    assertHas(await s.job('a'), { attempts: 1 })
  },

  async 'with several addresses, calls, watches and finishes continue through another node'(s) {
    const { cluster, own } = await startOnThree(s, (urls) => urls.join(','))
    const watch = s.driver.begin('watchKeys', { prefix: s.name })
    const { attempt } = await s.running()
    await watch.item('synced')
    await cluster.kill(own.id)
    attempt.end('return', { value: 'kept' })
    assert.equal(await s.queue('result', { id: 'a' }), 'kept')
    assertHas(await s.job('a'), { attempts: 1 })
    await s.call('setKey', { key: s.name, value: 1 })
    assertHas(await watch.item('set'), { value: 1 })
  },

  ...Object.fromEntries(
    (['SIGKILL', 'SIGSTOP'] as const).map((signal) => [
      `with several addresses, a session whose node gets ${signal} is lost in time, and a new one opens elsewhere`,
      (s: Scene) => loseSession(s, signal),
    ]),
  ),
}

/** A first step waits until the version is saved, which would hide whether a step waits for the session. */
async function afterFirstStep(s: Scene): Promise<{ readonly attempt: Scope }> {
  const { attempt } = await s.running()
  await runStep(attempt, 'charge', 1)
  return { attempt }
}

/** Calls a step once the loss of the lock shows that the session is not confirmed. Its work must not begin. */
async function unconfirmedStep(holder: Scope, attempt: Scope): Promise<Call<unknown>> {
  assert.equal(await holder.call('aborted'), 'lock-lost')
  const step = attempt.begin('step', { name: 'ship' })
  await sleep(500)
  assert.equal(step.scopes.length, 0)
  return step
}

/** The driver begins with the follower `own`, and the scenario asks the leader. */
async function startOnThree(s: Scene, urlOf: (urls: readonly string[]) => unknown) {
  const cluster = await s.startCluster({ size: 3 })
  await cluster.serve()
  const leader = await cluster.leader()
  const followers = cluster.sidecars.filter((node) => node !== leader)
  s.url = leader.apiUrl
  await s.start({ url: urlOf([...followers, leader].map(({ apiUrl }) => apiUrl)) })
  return { cluster, own: followers[0] as SidecarProcess }
}

async function loseSession(s: Scene, signal: 'SIGKILL' | 'SIGSTOP'): Promise<void> {
  const { cluster, own } = await startOnThree(s, (urls) => urls)
  const lock = s.lock()
  const [holder, { worker, attempt }] = await Promise.all([lock.next(), s.running({ minBackoff: 1 })])
  const { fencingToken } = holder.given
  cluster.signal(own.id, signal)
  assert.equal(await holder.call('aborted'), 'lock-lost')
  assertHas(await s.heldLock(), { fencingToken })
  assert.equal(await attempt.call('aborted'), 'session-ended')
  for (const scope of [holder, attempt]) scope.end('return', { value: 'stale' })
  assert.ok(Number((await lock.next()).given.fencingToken) > Number(fencingToken))
  ;(await worker.next()).end('return', { value: 'fresh' })
  assert.equal(await s.queue('result', { id: 'a' }), 'fresh')
}
