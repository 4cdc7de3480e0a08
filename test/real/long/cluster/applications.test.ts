// Applications and clients of one real cluster whose machines are killed: event streams, routing by the applications,
// and the headers of commands.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { until } from '../../../../scripts/harness/until.ts'
import type { ApplicationState } from '../../../tools/cluster/application/main.ts'
import { type ServerEvent, serverEvents } from '../../../tools/cluster/event-stream.ts'
import { type Machine, type Machines, settled, startMachines } from '../../../tools/cluster/machines.ts'
import { faultsOf } from '../../../tools/cluster/verdict.ts'
import { type Attempt, post, Writers } from '../../../tools/cluster/writers.ts'
import { Random } from '../../../tools/random.ts'

const random = new Random(testSeed)
let machines: Machines
/** The writers of all tests, because the applications keep every effect. */
const writersSoFar: Writers[] = []
const watching = new Set<AbortController>()

before(async () => {
  machines = await startMachines()
})
after(async () => {
  for (const abort of watching) abort.abort()
  await machines.close()
})

function startWriters(name: string, attempt: Attempt): Writers {
  const writers = new Writers(machines, name, attempt).start(4)
  writersSoFar.push(writers)
  return writers
}

/** Asserts that every write so far took effect exactly once, and returns the states of the applications. */
async function assertExactlyOnce(): Promise<readonly ApplicationState[]> {
  const states = await settled(machines)
  const acknowledged = writersSoFar.flatMap((writers) => writers.acknowledged)
  const proposed = new Map(writersSoFar.flatMap((writers) => [...writers.proposed]))
  assert.deepEqual(faultsOf(states, acknowledged, proposed), [])
  return states
}

describe('a watcher of a real cluster', () => {
  it('learns the new leader from GET /v1/events of a follower after the leader was killed', async () => {
    const former = await machines.leader()
    const follower = another(former)
    const seen: ServerEvent[] = []
    void watch(follower, '/v1/events', {}, seen)
    await until('the first leader event', async () => leaderIn(seen))
    assert.equal(leaderIn(seen), former.id)
    await machines.kill(former.id)
    const successor = await machines.leader()
    await until(`${follower.id} to report that ${successor.id} leads`, async () =>
      leaderIn(seen) === successor.id ? true : null,
    )
    await machines.start(former.id)
    await settled(machines)
  })

  it('reads every command once and in order, and continues at another node with Last-Event-ID after a kill', async () => {
    const writers = startWriters('watched', (write) => {
      const { sidecar } = random.pick(machines.nodes)
      return post(`${sidecar.apiUrl}/v1/commands?timeout=3s`, write)
    })
    const seen: ServerEvent[] = []
    const first = another(await machines.leader())
    const reading = watch(first, '/v1/commands', {}, seen)
    await writers.acknowledges(50)
    await until('fifty commands to be seen', async () => (seen.length >= 50 ? true : null))
    await machines.kill(first.id)
    await reading
    const interruptedAt = seen.length
    void watch(another(first), '/v1/commands', { 'last-event-id': seen.at(-1)?.id ?? '' }, seen)
    await writers.acknowledges(50)
    await machines.start(first.id)
    await writers.stop()
    const effects = (await assertExactlyOnce())[0]?.effects ?? []
    await until(`${effects.length} commands to be seen`, async () => (seen.length >= effects.length ? true : null))
    assert.ok(interruptedAt < effects.length, 'the kill must interrupt the stream')
    assert.deepEqual(
      seen.map(({ id, event, data }) => [id, event, data]),
      effects.map(({ index, term, timestamp, idempotencyKey: key, write: command }) => [
        String(index),
        'command',
        { index, term, timestamp, key, command },
      ]),
    )
  })
})

describe('applications that route by GET /v1/leader', () => {
  it('accept writes on every node, propose them beside the leader, and continue after its machine is killed', async () => {
    const takenBy = new Set<string>()
    const writers = startWriters('routed', async (write) => {
      const running = machines.nodes.filter(({ application }) => application.isRunning)
      const taking = running[random.integer(running.length)]
      if (taking === undefined) return 'no application is running'
      const answer = await post(`${taking.application.url}/routed-writes`, write, 15_000)
      if (typeof answer !== 'string') takenBy.add(taking.id)
      return answer
    })
    await takenEverywhere(writers, takenBy)
    const killed = await writers.followTheLeader()
    const before = await killed.application.state()
    const acknowledgedBefore = writers.acknowledged.map(({ index }) => index)
    await machines.kill(killed.id)
    const successor = await writers.followTheLeader()
    assert.notEqual(successor.id, killed.id)
    await machines.start(killed.id)
    takenBy.clear()
    await takenEverywhere(writers, takenBy)
    await writers.stop()
    const states = await assertExactlyOnce()

    const lastToken = before.fencingTokens.at(-1) ?? 0
    assert.ok(lastToken > 0)
    states.forEach(({ fencingTokens }, i) => {
      const id = machines.nodes[i]?.id
      assert.deepEqual(fencingTokens, [...fencingTokens].sort(numerically), `the token decreased for ${id}`)
      assert.ok(Number(fencingTokens.at(-1)) > lastToken, `${id} saw no newer token after the kill`)
    })
    // The new leader's application gets `acquired` only after it has applied every earlier write.
    const { leadership = [] } = states[machines.nodes.indexOf(successor)] ?? {}
    const acquired = leadership.filter(({ event }) => event === 'acquired')
    assert.ok(acquired.length > 0, JSON.stringify(leadership))
    for (const { term, fencingToken, position } of acquired) {
      assert.equal(fencingToken, term)
      if (term > lastToken) assert.ok(position >= Math.max(...acknowledgedBefore), `${position} in term ${term}`)
    }
  })
})

it('traceparent and Idempotency-Key of a proposer at a follower reach the webhooks of all three', async () => {
  const leader = await machines.leader()
  const followers = machines.nodes.filter(({ id }) => id !== leader.id)
  const sent = new Map<number, { readonly key: string; readonly traceparent: string }>()
  for (const [number, { sidecar }] of [...followers, leader].entries()) {
    const key = `order-${number}`
    const traceparent = `00-0af7651916cd43dd8448eb211c80319${number}-b7ad6b716920333${number}-01`
    const response = await fetch(`${sidecar.apiUrl}/v1/commands`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': key, traceparent },
      body: JSON.stringify({ key, value: number }),
    })
    const { index } = (await response.json()) as { readonly index: number }
    assert.equal(response.status, 200)
    sent.set(index, { key, traceparent })
  }
  for (const { deliveries } of await settled(machines)) {
    const latest = deliveries.filter(({ indexes }) => indexes.some((index) => sent.has(index)))
    const delivered = new Map(
      latest.flatMap(({ attributes }) =>
        attributes.map(({ index, key, traceparent }) => [index, { key, traceparent }]),
      ),
    )
    assert.deepEqual(delivered, sent)
    // The request for a single command belongs to the trace of that command.
    for (const { indexes, headers } of latest) {
      if (indexes.length === 1) assert.equal(headers.traceparent, sent.get(indexes[0] ?? 0)?.traceparent)
    }
  }
})

function another({ id }: Machine): Machine {
  const found = machines.nodes.find((machine) => machine.id !== id)
  assert(found !== undefined)
  return found
}

/** Resolves when the connection ends. */
async function watch(
  { sidecar }: Machine,
  path: string,
  headers: Readonly<Record<string, string>>,
  seen: ServerEvent[],
): Promise<void> {
  const abort = new AbortController()
  watching.add(abort)
  for await (const event of serverEvents(`${sidecar.apiUrl}${path}`, headers, abort.signal)) seen.push(event)
}

/** Id of the leader in the last leader event, or null. */
function leaderIn(seen: readonly ServerEvent[]): string | null {
  const last = seen.filter(({ event }) => event === 'leader').at(-1)
  const { leader } = (last?.data ?? {}) as { readonly leader?: { readonly id: string } | null }
  return leader?.id ?? null
}

function numerically(a: number, b: number): number {
  return a - b
}

async function takenEverywhere(writers: Writers, takenBy: ReadonlySet<string>): Promise<void> {
  await until('writes to be taken by all three applications', async () => {
    await writers.acknowledges(1)
    return takenBy.size === 3 ? true : null
  })
}
