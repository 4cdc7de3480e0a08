// A client with the addresses of three nodes, while the node that it uses is killed, frozen, or cut off from its peers.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Network } from '../../../../scripts/harness/network.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses, type SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { deferred } from '../../../../src/js/client/calls/waiting.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { patient } from '../../../tools/cluster/scenarios/actor-messages.ts'
import { orInSoak } from '../../../tools/variants.ts'

interface Scene {
  readonly cluster: ClusterProcesses
  readonly network: Network
  /** The first address of `client`. */
  readonly victim: SidecarProcess
  readonly client: Client
  /** Has only the last address. */
  readonly rival: Client
}

const portOf = ({ peerAddress }: SidecarProcess) => Number(peerAddress.split(':')[1])

async function start(t: TestContext, role: 'leader' | 'follower'): Promise<Scene> {
  const ports = await freePorts(3)
  const env = (_id: string, at: number) => ({ PEER_LISTEN: `127.0.0.1:${ports[at]}` })
  const cluster = await ClusterProcesses.prepare({ size: 3, env })
  const network = new Network()
  const clients: Client[] = []
  t.after(async () => {
    await Promise.all(clients.map((client) => client.close()))
    await cluster.close()
    network.close()
  })
  for (const [at, sidecar] of cluster.sidecars.entries()) await network.relay(portOf(sidecar), ports[at] ?? 0)
  for (const { id } of cluster.sidecars) cluster.start(id)
  await cluster.serve()
  const leader = await cluster.leader()
  const followers = cluster.sidecars.filter((sidecar) => sidecar !== leader)
  const nodes = role === 'leader' ? [leader, ...followers] : [...followers, leader]
  const urls = nodes.map(({ apiUrl }) => apiUrl)
  const [client, rival] = [urls, urls.slice(2)].map((url) => createClient({ url, onError() {} })) as [Client, Client]
  clients.push(client, rival)
  return { cluster, network, victim: nodes[0] as SidecarProcess, client, rival }
}

/** Each returns the function that ends the fault. */
const faults = {
  async killed({ cluster, victim }: Scene) {
    await cluster.kill(victim.id)
    return () => void cluster.start(victim.id)
  },
  async frozen({ cluster, victim }: Scene) {
    cluster.signal(victim.id, 'SIGSTOP')
    return () => cluster.signal(victim.id, 'SIGCONT')
  },
  async 'cut off'({ network, victim }: Scene) {
    network.cut({ pid: victim.child?.pid ?? 0, port: portOf(victim), kind: 'isolated' })
    return () => network.heal()
  },
}

/** The list grows until the client is closed. An error of the stream becomes its last item. */
function collect<Item>(items: AsyncIterable<Item>, pick: (item: Item) => unknown[]): unknown[] {
  const list: unknown[] = []
  const read = async () => {
    for await (const item of items) list.push(...pick(item))
  }
  read().catch((error) => list.push(error))
  return list
}

const aborted = (signal: AbortSignal) => until('the signal to abort', () => signal.aborted)

for (const [name, fault] of Object.entries(orInSoak({ 'cut off': faults['cut off'] }, faults))) {
  test(`calls take effect once and in order, and watches miss nothing, when the leader in use is ${name}`, async (t) => {
    const scene = await start(t, 'leader')
    const { client, rival, cluster, victim } = scene
    const queue = client.queue<number>('numbers')
    const commands = collect(client.watch(), ({ command }) => [command])
    const values = collect(client.kv.watch('last'), (event) => (event.type === 'set' ? [event.data.value] : []))
    const events = collect(queue.events(), ({ type }) => (type === 'reset' ? [] : [type]))
    await until('the events to begin', () => events.length > 0)
    await client.kv.set('last', -1, patient)
    await until('the watch to begin', () => values.length > 0)
    const numbers = Array.from({ length: 30 }, (_, at) => at)
    let heal = Promise.resolve(() => {})
    for (const number of numbers) {
      const writes = [
        client.proposeBatch([number, number + 0.5], { wait: 'committed', ...patient }),
        client.kv.set('last', number, patient),
        queue.add(number, patient),
      ]
      if (number === 10) heal = new Promise(setImmediate).then(() => fault(scene))
      await Promise.all([...writes, heal])
    }
    await until('the watches', () => commands.length >= 60 && values.at(-1) === 29 && events.at(-1) === 'added')
    assert.notEqual((await client.status(patient)).id, victim.id)

    // The node may still hold copies of the requests.
    ;(await heal)()
    await cluster.caughtUp(victim.id)
    await client.propose('end', { wait: 'committed', ...patient })
    await until('the last command', () => commands.includes('end'))
    assert.deepEqual(commands, [...numbers.flatMap((number) => [number, number + 0.5]), 'end'])
    assert.deepEqual(values, [-1, ...numbers])
    assert.equal((await rival.kv.get('last', patient))?.value, 29)
    const added: unknown[] = []
    rival.queue('numbers').work(({ data }) => void added.push(data), { stopOnSignals: false })
    await queue.result((await queue.add(30, patient)).id, patient)
    assert.deepEqual(added, [...numbers, 30])
  })

  test(`a session is lost in time, and work continues in a new one, when its node is ${name}`, async (t) => {
    const [faulty, over] = [deferred(), deferred()]
    // After a failure, the open work would keep the clients and this process alive.
    t.after(() => [faulty, over].map(({ resolve }) => resolve()))
    const scene = await start(t, 'follower')
    const { client, rival } = scene
    const options = { stopOnSignals: false }
    const signals = new Map<string, AbortSignal>()
    const first = await client.session(patient)

    const short = client.queue('short')
    short.work(async (job, { signal, progress, step }) => {
      signals.set('short', signal)
      await faulty.promise
      await progress(1)
      return await step('attempt', () => job.attempt)
    }, options)
    client.queue('long').work(async (_job, { signal }) => {
      signals.set('long', signal)
      await over.promise
    }, options)
    await short.add(null, { id: 'before', ...patient })
    await client.queue('long').add(null, { id: 'job', ...patient })
    const shortResult = short.result('before', patient)
    void client.lock('held', ({ signal }) => signals.set('held', signal) && over.promise).catch(() => {})
    void rival.lock('awaited', ({ signal }) => signals.set('awaited', signal) && aborted(first.signal)).catch(() => {})
    await until('all work to run', () => signals.size === 4)

    const awaited = client.lock('awaited', () => 'granted')
    const lockWasLost = rival.lock('held', () => signals.get('held')?.aborted)
    await rival.queue('long').work(() => signals.get('long')?.aborted, options).ready
    await fault(scene)
    faulty.resolve()

    assert.equal(await shortResult, 1, 'the running attempt finishes through another node')
    assert.equal(await lockWasLost, true)
    assert.equal(await rival.queue('long').result('job', patient), true)
    over.resolve()
    assert.equal(await awaited, 'granted')
    assert.notEqual((await client.session(patient)).id, first.id)
    assert.equal(await short.result((await short.add(null, patient)).id, patient), 1)
  })
}

test('a session stays on its node while calls use another, and survives a restart of that node', async (t) => {
  const { cluster, client, rival, victim } = await start(t, 'follower')
  const session = await client.session(patient)
  await cluster.kill(victim.id, 'SIGTERM')
  cluster.start(victim.id)
  await client.kv.set('mine', 1, { session: true, ...patient })
  assert.equal(await client.lock('lock', () => 'granted'), 'granted')
  // A very slow restart ends the session.
  if (!session.signal.aborted) assert.equal((await rival.sessions(patient))[0]?.member, victim.id)
  await client.close()
  await until('the key to end with its session', async () => (await rival.kv.get('mine', patient)) === null)
})

test('transfer finds the leader among the addresses', async (t) => {
  const { client, victim, cluster } = await start(t, 'follower')
  await cluster.caughtUp(victim.id)
  assert.equal((await client.transfer(victim.id, patient)).id, victim.id)
  await until('the first node to lead', () => client.isLeader(patient))
})
