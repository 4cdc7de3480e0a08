// Whether a listener gets probes under the default setting. The route is scripted, and the clock is fake.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ListenerRequest } from '../../../src/server/delivery/listener/parts.ts'
import { entry } from '../../tools/entries.ts'
import { command, FakeGate } from './kit.ts'
import { type Answer, setUp, strictAt } from './listener-kit.ts'

const isProbe = ({ commands }: ListenerRequest) => commands.length === 0

/** A database that follows the manual. */
function database(position: number) {
  const saved = {
    position,
    answer(request: ListenerRequest): Answer {
      const answer = strictAt(saved.position)(request)
      if (answer[0] === 204) saved.position = request.commands.at(-1)?.index ?? 0
      return answer
    },
  }
  return saved
}

/** The node has learnt before its start that the listener takes probes, and the health check passes. */
async function afterProbes(answer: (request: ListenerRequest) => Answer | Error) {
  const kit = setUp(6)
  kit.disk.saved.takesProbes = 1
  kit.route.answer = answer
  const gate = new FakeGate()
  gate.become('healthy')
  const listener = await kit.start({ gate })
  async function commit(index: number) {
    kit.log.append(command(index))
    listener.commit(index)
    await kit.clock.settle()
  }
  return { ...kit, listener, commit }
}

for (const sign of ['the header', 'a 409'])
  test(`after ${sign}, a restarted node refills an old dump before barriers pass`, async () => {
    const { route, clock, start } = setUp(sign === 'a 409' ? 2 : 0)
    const saved = database(0)
    route.takesProbes = sign === 'the header'
    route.answer = saved.answer
    const closed = (await start()).close()
    await clock.advance(5000)
    await closed
    saved.position = 2
    route.calls.length = 0
    const listener = await start()
    assert.deepEqual([route.calls, saved.position, listener.acknowledgedIndex], [['probe', '2: 4 5 6'], 6, 6])
  })

test('an idle listener that takes probes gets no call without a health check', async () => {
  const { route, clock, start } = setUp()
  route.takesProbes = true
  await start()
  await clock.advance(600_000)
  assert.deepEqual(route.calls, ['0: 1 2 4 5 6'])
})

test('a probe names the last delivered entry if that is not a command, and otherwise entry 1', async () => {
  const named: number[] = []
  const saved = database(6)
  const { log, clock, listener, commit } = await afterProbes((request) => {
    if (isProbe(request)) named.push(request.after)
    return saved.answer(request)
  })
  log.append(entry({ term: 3, index: 7, kind: 'noop' }))
  listener.commit(7)
  await clock.advance(1000)
  await commit(8)
  await clock.advance(1000)
  assert.deepEqual(named, [1, 7, 1])
})

test('a listener that acknowledges a probe without the header gets no further one', async () => {
  const { route, clock, disk, listener } = await afterProbes(() => [204])
  await clock.advance(60_000)
  assert.deepEqual([route.calls, disk.saved.takesProbes, listener.acknowledgedIndex], [['probe'], 0, 6])
})

for (const [how, failure] of Object.entries({ crashes: new Error('socket hang up'), 'answers 500': [500] as const }))
  test(`a listener that ${how} at a probe gets no further one once it has taken a command`, async () => {
    const { route, clock, disk, listener, commit } = await afterProbes((request) =>
      isProbe(request) ? failure : [204],
    )
    assert.deepEqual([disk.saved.takesProbes, listener.acknowledgedIndex], [1, 0])
    await commit(7)
    await clock.advance(60_000)
    assert.deepEqual([route.calls, disk.saved.takesProbes], [['probe', '6: 7'], 0])
    assert.deepEqual([listener.acknowledgedIndex, listener.blocked], [7, null])
  })

test('a listener without the header keeps its probes while it answers them with 409', async () => {
  const { route, clock, disk, commit } = await afterProbes(database(6).answer)
  await commit(7)
  await clock.advance(1000)
  assert.deepEqual([route.calls, disk.saved.takesProbes], [['probe', '6: 7', 'probe'], 1])
})

for (const [name, takesProbes, answer, acknowledgedIndex] of [
  ['the header', true, [204], 6],
  ['a 409 with the right position', false, [409, '{"position":6}'], 6],
  ['a plain 2xx', false, [204], 0],
  ['a failure', false, [500], 0],
] as const)
  test(`any listener gets one probe at a gap, and ${name} ${acknowledgedIndex ? 'closes it' : 'leaves it open'}`, async () => {
    const { route, clock, start, compact } = setUp(2)
    compact(6, 6)
    Object.assign(route, { takesProbes, answer: () => answer })
    const listener = await start()
    await clock.advance(60_000)
    assert.deepEqual([route.calls, listener.acknowledgedIndex], [['missed probe'], acknowledgedIndex])
  })

test('with APP_WEBHOOK_PROBE=false, no listener gets a probe', async () => {
  const { route, clock, disk, start, compact } = setUp(2)
  disk.saved.takesProbes = 1
  compact(6, 6)
  await start({ probes: false })
  await clock.advance(60_000)
  assert.deepEqual(route.calls, [])
})
