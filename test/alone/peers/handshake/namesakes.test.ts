// A second process with the name of a member is refused while the first one answers. A restart is not.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import type { Run } from '../../../../src/server/node/ports.ts'
import type { Hello } from '../../../../src/server/peers/handshake/handshake.ts'
import { Namesakes } from '../../../../src/server/peers/handshake/namesakes.ts'
import type { NodeAnswer } from '../../../../src/server/peers/introductions/introduction.ts'
import {
  type Bench,
  connected,
  HandPeer,
  identity,
  members,
  run,
  standing,
  type TestNode,
  withBench,
} from '../../../tools/peers/peer-kit.ts'

const original = run('run-of-b')
const cloned = run('clone', original.id)
const restarted = run('restart', original.id)
/** No test lasts this long, so none can pass by waiting for a heartbeat. */
const patient = { heartbeatIntervalMs: 3_600_000, rpcTimeoutMs: 7_200_000 }

async function member(bench: Bench, id: string, ownRun = run(`run-of-${id}`)): Promise<TestNode> {
  const founding = { digest: '01', configuration: { members: [] }, founders: {}, after: { index: 0, term: 0 } }
  const answer: NodeAnswer = { type: 'member', id, founding, cluster: null, joined: null, refusal: null }
  const node = await bench.node(id, { ...patient, answer: async () => answer })
  node.events.shown = standing(id, { run: ownRun })
  return node
}

/** Calls as b. Resolves with `hello`, or with the code of the refusal. */
async function call(bench: Bench, a: TestNode, ownRun: Run, more: Partial<Hello> = {}): Promise<string | undefined> {
  const peer = new HandPeer(await bench.dial(a.address))
  peer.hello(identity('b'), 'a', { standing: standing('b', { run: ownRun }), ...more })
  await until('a answers', () => peer.greetings.length > 0)
  const [greeting] = peer.greetings
  return greeting?.type === 'refused' ? greeting.refusal.code : greeting?.type
}

const judgedRuns = ({ events }: TestNode) => events.greetings.map(({ standing }) => standing.run.id)

test('a clone is refused on both channels, with or without data, and nothing of it is remembered', () =>
  withBench(async (bench) => {
    const [a] = await bench.pair(patient)
    const emptied = standing('b', { incarnation: 'b-2', run: run('empty') })
    for (const more of [{}, { channel: 'bulk' }, { standing: emptied }] as const)
      assert.equal(await call(bench, a, cloned, more), 'name-shared')
    assert.deepEqual([judgedRuns(a), a.events.downs], [[original.id], []])
  }))

test('a node without a connection to the member asks at its address which run is there', () =>
  withBench(async (bench) => {
    const [a, b] = [await member(bench, 'a'), await member(bench, 'b')]
    a.transport.setWanted(new Set())
    a.transport.setMembers(members({ b: b.address }))
    assert.deepEqual([await call(bench, a, cloned), await call(bench, a, original)], ['name-shared', 'hello'])
  }))

test('a clone and its restarts stay out while the original restarts', () =>
  withBench(async (bench) => {
    const [a, b] = await bench.pair(patient)
    assert.equal(await call(bench, a, cloned), 'name-shared')
    await b.transport.close()
    for (const again of [cloned, run('again', cloned.id, original.id)])
      assert.equal(await call(bench, a, again), 'name-shared')
    assert.equal(a.transport.peers()[0]?.refusal, null)
    assert.equal(await call(bench, a, restarted), 'hello')
  }))

test('a restart after a closed connection does not wait for the address of the member', () =>
  withBench(async (bench) => {
    const [a, b] = await bench.pair(patient)
    await b.transport.close()
    await until('a notices it', () => a.lines.some((line) => line.startsWith('Lost the connection to b')))
    const visitors: HandPeer[] = []
    a.transport.setMembers(members({ b: await bench.server((socket) => visitors.push(new HandPeer(socket))) }))
    assert.equal(await call(bench, a, restarted), 'hello')
    assert.ok(visitors.every(({ greetings }) => greetings[0]?.type !== 'introduction'))
  }))

test('a new run is checked for lost data when the former one stays silent for a heartbeat', () =>
  withBench(async (bench) => {
    const a = await bench.node('a', { ...patient, heartbeatIntervalMs: 20 })
    const address = await bench.server((socket) => new HandPeer(socket).answer(identity('b'), 'a'))
    a.transport.setMembers(members({ b: address }))
    await until('a is connected', () => a.events.ups.length > 0)
    a.events.judge = async (_, { run }) => (run.id === cloned.id ? 'b has lost data' : null)
    assert.deepEqual([await call(bench, a, cloned), await call(bench, a, restarted)], ['amnesia', 'hello'])
  }))

for (const verdict of [null, 'a has lost data']) {
  test(`a clone that is dialled at its own address is not believed when it ${verdict ? 'accuses' : 'greets'}`, () =>
    withBench(async (bench) => {
      // The original knows no members, so it answers only introductions.
      const [a, b, clone] = [await member(bench, 'a'), await member(bench, 'b'), await member(bench, 'b', cloned)]
      clone.events.judge = async () => verdict
      clone.transport.setWanted(new Set())
      clone.transport.setMembers(members({ a: a.address }))
      a.transport.setMembers(members({ b: b.address }))
      await until('a reports the clone', () => {
        a.transport.dialAt('b', clone.address)
        return a.transport.peers()[0]?.namesakeAt === clone.address
      })
      assert.deepEqual([judgedRuns(a), a.events.accusations], [[], []])
    }))
}

test('a visit does not believe a clone of a connected member, or of the visitor', () =>
  withBench(async (bench) => {
    const [a] = await bench.pair(patient)
    for (const id of ['a', 'b']) {
      const { address } = await member(bench, id, cloned)
      const visit = () => a.transport.visit(address).then(() => '', String)
      await until('the visit fails', async () => connected(a, 'b') && /two machines share the name/.test(await visit()))
    }
  }))

test('a refused run may take over at the address of the member, and elsewhere after a minute of silence', async (t) => {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const places = new Map([['listed', original.id]])
  const namesakes = new Namesakes({
    waitMs: patient.heartbeatIntervalMs,
    addressOf: () => 'listed',
    diallerOf: () => undefined,
    runAt: async (_, address) => places.get(address) ?? null,
  })
  const refuses = (address: string) => namesakes.refuses({ id: 'b', run: cloned, address, callsFrom: 'host' })
  assert.deepEqual([await refuses('own'), namesakes.placeOf('b')], [true, null])
  places.set('own', cloned.id).delete('listed')
  nowMs = 2000
  assert.deepEqual([await refuses('own'), namesakes.placeOf('b')], [true, 'host'])
  places.set('listed', cloned.id)
  assert.equal(await refuses('own'), false)
  places.delete('listed')
  nowMs = 60_000
  assert.deepEqual([namesakes.placeOf('b'), await refuses('listed'), await refuses('own')], [null, true, false])
})
