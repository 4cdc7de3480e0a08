// Delivery keeps the results of commands with an idempotency key over restarts and snapshots.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodePart, encodePart } from '../../../src/server/storage/snapshots/application-part.ts'
import { collect, FakeSnapshot } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { command, MemoryResults, setUp, setUpAt } from './kit.ts'

const keyed = (index: number) => entry({ term: 3, index, payload: '0', key: `k${index}` })

test('the first answer to a keyed command is kept, and answers to other commands are not', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(0)
  log.append(keyed(1), command(2))
  delivery.commit(2)
  await clock.settle()
  hooks.moveTo(0)
  hooks.script.push({ type: 'applied', results: ['another', 'another'] })
  await clock.advance(1000)
  assert.equal(delivery.appliedIndex, 2)
  assert.deepEqual(delivery.answerTo(1), { type: 'known', json: '"r1"' })
  assert.deepEqual(delivery.answerTo(2), { type: 'unknown' })
})

test('a result of more than 4096 bytes is not kept, and delivery reports that it was too long', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(0)
  log.append(keyed(1), keyed(2))
  hooks.script.push({ type: 'applied', results: [`"${'x'.repeat(4094)}"`, `"${'ü'.repeat(2048)}"`] })
  delivery.commit(2)
  await clock.settle()
  assert.equal(delivery.answerTo(1).type, 'known')
  assert.deepEqual(delivery.answerTo(2), { type: 'too-long' })
})

test('the result of a command whose acknowledgement was lost is learned from other nodes', async () => {
  const { delivery } = await setUpAt(1)
  assert.equal(delivery.learn([{ index: 1, resultJson: '"r1"' }]), true)
  assert.equal(delivery.learn([{ index: 1, resultJson: '"another"' }]), false)
  assert.deepEqual(delivery.answerTo(1), { type: 'known', json: '"r1"' })
})

test('results are dropped when their keys have expired', async () => {
  const { log, clock, delivery } = await setUpAt(0)
  log.append(...[1, 2, 3].map(keyed))
  delivery.commit(2)
  await clock.settle()
  log.oldestKeyIndex = 2
  delivery.commit(3)
  await clock.settle()
  assert.deepEqual(
    [1, 2, 3].map((index) => delivery.answerTo(index).type),
    ['unknown', 'known', 'known'],
  )
})

test('the oldest results are dropped when they take more than 64 MiB', async () => {
  const { log, clock, delivery } = await setUpAt(0)
  log.keyedIndexes = () => new Set(Array.from({ length: 20_000 }, (_, at) => at + 1))
  const resultJson = JSON.stringify('x'.repeat(4094))
  delivery.learn(Array.from({ length: 17_000 }, (_, i) => ({ index: i + 2, resultJson })))
  log.append(keyed(1))
  delivery.commit(1)
  await clock.settle()
  assert.equal(delivery.answerTo(2).type, 'unknown')
  assert.equal(delivery.answerTo(17_001).type, 'known')
})

test('an orderly stop saves the results that the newest snapshot does not have, and the next start loads them', async () => {
  const results = new MemoryResults()
  const first = await setUpAt(0, { results })
  first.log.append(...[1, 2, 3].map(keyed))
  first.delivery.commit(3)
  await first.clock.settle()
  const snapshot = new FakeSnapshot(2, 2, 'state')
  snapshot.results = [1, 2].map((index) => ({ index, resultJson: `"r${index}"` }))
  first.log.snapshot = snapshot
  await first.delivery.close()
  assert.deepEqual(results.saved, [{ index: 3, resultJson: '"r3"' }])
  const second = setUp({ results, log: first.log })
  second.hooks.told = 3
  second.start()
  await second.clock.settle()
  for (const index of [1, 2, 3]) {
    assert.deepEqual(second.delivery.answerTo(index), { type: 'known', json: `"r${index}"` })
  }
  assert.deepEqual(second.events, ['results learned'])
})

test('a node learns the results in an installed snapshot even if its application is ahead of the snapshot', async () => {
  const { hooks, log, clock, events, delivery } = await setUpAt(3)
  const snapshot = new FakeSnapshot(2, 2, 'state')
  snapshot.results = [{ index: 1, resultJson: '7' }]
  log.snapshot = snapshot
  delivery.installed()
  await clock.settle()
  assert.deepEqual(delivery.answerTo(1), { type: 'known', json: '7' })
  assert.deepEqual(events, ['results learned'])
  assert.deepEqual(hooks.calls, [])
  delivery.installed()
  await clock.settle()
  assert.deepEqual(events, ['results learned'])
})

test('a snapshot whose results cannot be read is reported, and delivery continues', async () => {
  const { log, clock, alarms, delivery } = await setUpAt(1)
  log.snapshot = new Error('EMFILE')
  delivery.installed()
  await clock.settle()
  assert.match(alarms[0] ?? '', /Cannot read the results of commands from the newest snapshot: EMFILE/)
  assert.equal(delivery.blocked, null)
})

// The application's part of a snapshot

async function* inPieces(bytes: Uint8Array, size: number) {
  for (let from = 0; from < bytes.length; from += size) yield bytes.subarray(from, from + size)
}

async function* bodyOf(text: string) {
  yield Buffer.from(text)
}

const results = Array.from({ length: 250 }, (_, i) => ({ index: i + 1, resultJson: `{"a": "ü\\n",\n "b":${i}}` }))

for (const size of [1, 7, 1_000_000]) {
  test(`an application part that is read in pieces of ${size} bytes has its position, its results and its state`, async () => {
    const bytes = await collect(encodePart({ state: { position: 41, body: bodyOf('\nstate\n\n') }, results }))
    const part = await decodePart(inPieces(bytes, size))
    assert.equal(part?.state.position, 41)
    assert.deepEqual(part.results, results)
    assert.equal(String(await collect(part.state.body)), '\nstate\n\n')
  })
}

const head = '{"format":"raft-sidecar-application","version":1,"position":41}\n'

for (const [name, text, problem] of [
  ['another format', '{"format":"x","version":1,"position":41}\n\n', /does not begin with raft-sidecar-application/],
  ['another version', head.replace(':1,', ':3,').concat('\n'), /has version 3, and this release reads 1/],
  ['a negative position', head.replace('41', '-1').concat('\n'), /does not begin/],
  ['an unterminated head', head, /its head is truncated/],
  ['half of its first line', head.slice(0, 9), /its head is truncated/],
  ['a result without JSON', `${head}[1,"{"]\n\n`, /one of its results/],
  ['a result without an index', `${head}["1","2"]\n\n`, /one of its results/],
] as const) {
  test(`an application part with ${name} is refused`, async () => {
    await assert.rejects(decodePart(bodyOf(text)), problem)
  })
}

test('an empty application part means that the snapshot has no application state', async () => {
  assert.equal(await decodePart(inPieces(Buffer.alloc(0), 1)), null)
})

test('results whose numbered keys are retired are dropped from the middle, after enough have gathered', async () => {
  const { log, clock, delivery } = await setUpAt(0)
  log.keyedIndexes = () => new Set([1, 1500])
  log.append(...Array.from({ length: 2048 }, (_, at) => keyed(at + 1)))
  const answers = () => [1, 2, 1500, 1501].map((index) => delivery.answerTo(index).type)
  delivery.commit(2047)
  await clock.advance(100)
  assert.deepEqual(answers(), ['known', 'known', 'known', 'known'])
  delivery.commit(2048)
  await clock.advance(100)
  assert.deepEqual(answers(), ['known', 'unknown', 'known', 'unknown'])
})
