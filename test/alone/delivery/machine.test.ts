// Delivery to an application that describes itself: versions, the stop after a replay, digests and repairs.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { crc32 } from 'node:zlib'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { judgeCapabilities } from '../../../src/server/delivery/release/machine.ts'
import { FakeSnapshot, jsonEntry } from '../../tools/delivery/fixtures.ts'
import { realClock, startServer } from '../../tools/delivery/test-server.ts'
import { entry } from '../../tools/entries.ts'
import { command, commands, down, ScriptedHooks, setUp, setUpAt } from './kit.ts'

function described(machine: unknown): { readonly hooks: ScriptedHooks } {
  const hooks = new ScriptedHooks()
  hooks.description = judgeCapabilities(machine)
  return { hooks }
}

describe('a description', () => {
  test('gets defaults for what is missing or null', () => {
    for (const given of [{}, { version: null, deterministic: null, digest: null }])
      assert.deepEqual(judgeCapabilities(given), {
        machine: { version: 1, deterministic: false, digest: false },
        problem: null,
      })
  })

  const wrong = [
    ['host-3', '`machine` is not an object'],
    [[2], '`machine` is not an object'],
    ...['2', 0, 1.5, 2 ** 31].map((version) => [{ version }, '`machine.version` is not a whole number']),
    [{ version: 2, deterministic: 'true' }, '`machine.deterministic` is not true or false'],
    [{ digest: 'abc' }, '`machine.digest` is not true or false'],
    [{ report: [] }, '`machine.report` is not an object'],
    [{ report: { rehearsal: { error: 1 } } }, '`machine.report.rehearsal.error` is not a string'],
    [{ report: { upgradedAt: 2 ** 48 } }, '`machine.report.upgradedAt` is not a whole number'],
    [{ report: { failedCommands: [null] } }, '`machine.report.failedCommands[]` is not an object'],
  ] as const
  for (const [given, why] of wrong) {
    test(`of ${JSON.stringify(given)} is ignored, with its cause`, () => {
      const { machine, problem } = judgeCapabilities(given)
      assert.equal(machine, undefined)
      assert.ok(problem?.includes(why as string), `${problem}`)
    })
  }

  test('with a report keeps only its known fields, within their limits', () => {
    const failed = { index: 1, command: 'pay', message: 'x'.repeat(500) }
    const failedCommands = Array(30).fill({ ...failed, message: 'x'.repeat(5000), later: 1 })
    const { report, problem } = judgeCapabilities({
      report: { rehearsal: {}, upgradedAt: null, failedCommands, later: 1 },
    })
    assert.deepEqual([report, problem], [{ rehearsal: { error: null }, failedCommands: Array(20).fill(failed) }, null])
  })

  test('with a misspelled field counts, and the field is named', () => {
    const { machine, problem } = judgeCapabilities({ version: 3, determinstic: true })
    assert.deepEqual(machine, { version: 3, deterministic: false, digest: false })
    assert.match(problem ?? '', /"determinstic" .* is ignored/)
  })

  test('that is wrong changes nothing for delivery, and holds back the next version', async () => {
    const { hooks, log, clock, delivery } = await setUpAt(1, described({ version: 2 }))
    log.rules.raises.set(1, 2)
    hooks.description = judgeCapabilities({ version: '3' })
    await clock.advance(1000)
    log.append(command(2))
    delivery.commit(2)
    await clock.settle()
    const { machine, machineProblem, knownVersion } = delivery.instance
    assert.deepEqual([delivery.appliedIndex, machine?.version, knownVersion], [2, 2, null])
    assert.match(machineProblem ?? '', /`machine.version`/)
  })
})

describe('versions', () => {
  test('are sent with each command and with a snapshot, only when they are given', async (t) => {
    const received: string[] = []
    const server = await startServer((request, body, response) => {
      const isApply = request.url?.endsWith('/apply')
      const versions = () => JSON.parse(body.toString()).commands.map(({ version }: { version?: number }) => version)
      received.push(`${isApply ? JSON.stringify(versions()) : request.headers['raft-version']}`)
      response.writeHead(204).end()
    })
    const webhook = new Webhook({ url: server.url, cluster: 'c', node: 'n1', clock: realClock })
    t.after(() => webhook.close().then(server.stop))
    const batch = [jsonEntry(1, 0), jsonEntry(3, 0), jsonEntry(4, 0)]
    await webhook.apply(0, batch)
    await webhook.apply(0, batch, (index) => (index < 2 ? 1 : 2 ** 31 - 1))
    await webhook.restore({ position: 1, sizeBytes: 0, body: (async function* () {})() })
    await webhook.restore({ position: 1, version: 7, sizeBytes: 0, body: (async function* () {})() })
    assert.deepEqual(received, ['[null,null,null]', '[1,2147483647,2147483647]', 'undefined', '7'])
  })

  test('keep commands and snapshots from an instance that is too old, until it is replaced', async () => {
    const { hooks, log, clock, delivery, start } = setUp(described({ version: 1 }))
    log.append(...commands(1, 3))
    log.snapshot = new FakeSnapshot(2, 2, 'state')
    log.rules.raises.set(1, 2)
    start()
    delivery.commit(3)
    await clock.advance(5000)
    assert.deepEqual(hooks.takeCalls(), ['position'])
    assert.match(delivery.blocked ?? '', /knows only version 1 .* uses version 2/)
    hooks.description = judgeCapabilities({ version: 2 })
    await clock.advance(1000)
    assert.deepEqual(hooks.takeCalls(), ['position', 'restore 2', 'position', '2: 3'])
  })

  test('are checked again before the next batch when another process may serve the hooks', async () => {
    const { hooks, log, clock, delivery } = await setUpAt(1, described({ version: 2 }))
    log.rules.raises.set(1, 2)
    hooks.isReconnected = true
    hooks.description = judgeCapabilities(undefined)
    log.append(command(2))
    delivery.commit(2)
    await clock.settle()
    assert.deepEqual(hooks.calls, ['position'])
  })

  test('reach an application that closes its connection after each answer', async () => {
    const { hooks, log, clock, delivery } = await setUpAt(1, described({ version: 2 }))
    log.rules.raises.set(1, 2)
    hooks.isReconnected = true
    log.append(command(2))
    delivery.commit(2)
    await clock.settle()
    assert.deepEqual(hooks.calls, ['position', '1: 2', 'position'])
  })

  test('are learned under constant load', async () => {
    const { hooks, log, clock, delivery } = await setUpAt(1, described({ version: 1 }))
    hooks.description = judgeCapabilities({ version: 2 })
    for (let index = 2; index <= 12; index++) {
      await clock.advance(100)
      log.append(command(index))
      delivery.commit(index)
    }
    await clock.settle()
    assert.equal(delivery.instance.knownVersion, 2)
  })

  test('are unknown while the application does not answer', async () => {
    const { hooks, clock, delivery } = await setUpAt(1, described({ version: 2 }))
    hooks.told = new Error('refused')
    await clock.advance(1000)
    assert.deepEqual([delivery.instance.knownVersion, delivery.instance.machine?.version], [null, 2])
  })
})

describe('results', () => {
  test('that differ from the past reach no client, and stop delivery and snapshots until a rewind', async () => {
    const { hooks, log, clock, events, delivery } = await setUpAt(1, described({ deterministic: true }))
    log.rules.compare = () => {
      log.rules.stoppedAt = 2
      return log.rules.stoppedAt
    }
    log.append(...commands(2, 3))
    delivery.commit(2)
    await clock.advance(3000)
    delivery.commit(3)
    await assert.rejects(delivery.snapshotAt(3), /answered command 2 differently.*repair --accept/)
    await clock.advance(3000)
    assert.deepEqual([hooks.takeCalls(), events], [['1: 2', 'position'], []])
    log.rules.compare = () => null
    hooks.moveTo(0)
    await clock.advance(1000)
    assert.deepEqual([delivery.appliedIndex, delivery.blocked], [3, null])
  })

  test('of an instance that is set aside reach no client, and are not kept', async () => {
    const { log, clock, events, delivery } = await setUpAt(1)
    log.rules.isSetAside = true
    log.append(entry({ term: 3, index: 2, kind: 'json', key: 'k', payload: '1' }))
    delivery.commit(2)
    await clock.settle()
    assert.deepEqual([events, delivery.answerTo(2)], [['2 [2] null'], { type: 'unknown' }])
  })
})

describe('a digest', () => {
  async function askAtFour(machine: unknown, change: (hooks: ScriptedHooks) => void = () => {}) {
    const kit = await setUpAt(2, described(machine))
    change(kit.hooks)
    kit.log.append(command(3), entry({ term: 3, index: 4, kind: 'store' }), command(5))
    kit.log.rules.digestIndex = 4
    kit.delivery.commit(5)
    await kit.clock.settle()
    return kit
  }

  test('is taken once, at exactly its entry', async () => {
    const { hooks, delivery } = await askAtFour({ version: 3, digest: true })
    assert.deepEqual(hooks.calls, ['2: 3', 'digest', 'position', '3: 5'])
    assert.deepEqual(delivery.instance.digest, { index: 4, version: 3, digest: crc32('state at 3'), problem: null })
  })

  // Seed 656482370: no entry could be delivered after the read, and that ended the process.
  test('is taken first if it becomes due at the applied entry while the log is read', async () => {
    const { hooks, log, clock, delivery } = await setUpAt(2, described({ digest: true }))
    const { read } = log
    const readLate: typeof read = async (...range) => {
      log.rules.digestIndex = 2
      return await read(...range)
    }
    Object.assign(log, { read: readLate })
    log.append(command(3))
    delivery.commit(3)
    await clock.settle()
    assert.deepEqual(hooks.calls, ['digest', 'position', '2: 3'])
  })

  async function askInBackground() {
    const open = []
    const kit = await askAtFour({ digest: true }, (hooks) => {
      const ask = hooks.digest.bind(hooks)
      hooks.digest = async () => {
        const request = { isCancelled: false }
        const text = new Promise((resolve, reject) => open.push(Object.assign(request, { resolve, reject })))
        return { ...(await ask()), digest: { text, cancel: () => Object.assign(request, { isCancelled: true }) } }
      }
    })
    assert.deepEqual([kit.delivery.appliedIndex, kit.delivery.instance.digest], [5, null])
    return { ...kit, open }
  }

  test('in the background gives way to the next one, and no command waits for either', async () => {
    const { log, clock, delivery, open } = await askInBackground()
    log.rules.digestIndex = 5
    log.append(command(6))
    delivery.commit(6)
    await clock.advance(2000)
    assert.deepEqual([delivery.appliedIndex, open.map(({ isCancelled }) => isCancelled)], [6, [true, false]])
    open[1].resolve('second')
    open[0].resolve('first')
    await clock.settle()
    assert.deepEqual(delivery.instance.digest, { index: 5, version: 1, digest: crc32('second'), problem: null })
  })

  test('in the background does not count once another process has taken over', async () => {
    const { hooks, clock, delivery, open } = await askInBackground()
    hooks.moveTo(0)
    await clock.advance(5000)
    open[0].resolve('old process')
    open[1].resolve('new process')
    await clock.settle()
    assert.equal(delivery.instance.digest?.digest, crc32('new process'))
  })

  test('that breaks off in the background is reported, and asked for again on the replay', async () => {
    const { hooks, clock, delivery, open } = await askInBackground()
    hooks.moveTo(0)
    open[0].reject(new Error('it crashed'))
    await clock.advance(2000)
    assert.equal(delivery.instance.digest?.problem, 'it crashed')
    open[1].resolve('again')
    await clock.settle()
    assert.deepEqual(delivery.instance.digest, { index: 4, version: 1, digest: crc32('again'), problem: null })
  })

  test('in the background ends before a repair replaces the state', async () => {
    const { hooks, log, clock, delivery, open } = await askInBackground()
    log.snapshot = new FakeSnapshot(3, 3, 'right')
    log.rules.repair = { index: 3, hasSnapshot: true }
    await clock.advance(4000)
    assert.ok(open[0].isCancelled)
    open[0].resolve('wrong')
    await clock.settle()
    assert.equal(delivery.instance.digest, null)
    await clock.advance(4000)
    assert.deepEqual(hooks.restored, ['right'])
  })

  test('is not asked of an application that offers none', async () => {
    assert.deepEqual((await askAtFour({ deterministic: true })).hooks.calls, ['2: 3 5'])
  })

  for (const [problem, digest] of [
    [/it crashed/, () => Promise.reject(new Error('it crashed'))],
    [/digest at 9, but its position is 3/, async () => ({ position: 9, digest: 'x' })],
  ] as const) {
    test(`that fails with ${problem} is reported, and delivery continues`, async () => {
      const { delivery } = await askAtFour({ digest: true }, (hooks) => Object.assign(hooks, { digest }))
      assert.deepEqual([delivery.appliedIndex, delivery.instance.digest?.digest], [5, null])
      assert.match(delivery.instance.digest?.problem ?? '', problem)
    })
  }
})

describe('a repair', () => {
  test('saves the state, and replaces it by an earlier snapshot even while a replay has stopped delivery', async () => {
    const { hooks, log, clock, events, delivery } = await setUpAt(5)
    delivery.learn([{ index: 2, resultJson: '"wrong"' }])
    log.rules.stoppedAt = 4
    log.rules.repair = { index: 3, hasSnapshot: false }
    await clock.advance(2000)
    assert.deepEqual([events.splice(0), hooks.restored], [['saved for repair 3: state at 5'], []])
    assert.deepEqual(delivery.instance.repair, { index: 3, step: 'waiting', detail: 'file-3' })
    log.snapshot = Object.assign(new FakeSnapshot(3, 3, 'right'), { results: [{ index: 2, resultJson: '"right"' }] })
    log.rules.repair = { index: 3, hasSnapshot: true }
    await clock.advance(2000)
    assert.deepEqual([hooks.restored, log.rules.replacements, delivery.instance.repair?.step], [['right'], 1, 'done'])
    assert.deepEqual([delivery.appliedIndex, delivery.answerTo(2)], [5, { type: 'known', json: '"right"' }])
  })

  test('is never reported as done while the application counts as being restored', async () => {
    const { hooks, log, clock, delivery } = await setUpAt(5)
    const apply = hooks.apply.bind(hooks)
    const blockedWhenDone = new Set<string | null>()
    hooks.apply = (...request) => {
      if (delivery.instance.repair?.step === 'done') blockedWhenDone.add(delivery.blocked)
      return apply(...request)
    }
    log.snapshot = new FakeSnapshot(3, 3, 'right')
    log.rules.repair = { index: 3, hasSnapshot: true }
    await clock.advance(4000)
    assert.deepEqual([...blockedWhenDone], [null])
  })

  for (const [answer, why] of [
    [null, /no snapshot hooks/],
    [new Error('it holds a Map'), /it holds a Map/],
  ] as const) {
    test(`replaces nothing when the state cannot be saved: ${why}`, async () => {
      const { hooks, log, clock, delivery } = await setUpAt(5)
      hooks.snapshotScript.push(answer)
      log.snapshot = new FakeSnapshot(3, 3, 'right')
      log.rules.repair = { index: 3, hasSnapshot: true }
      await clock.advance(5000)
      assert.deepEqual([hooks.restored, delivery.instance.repair?.step, delivery.blocked], [[], 'failed', null])
      assert.match(delivery.instance.repair?.detail ?? '', why)
    })
  }

  test('is tried again when the restore fails', async () => {
    const { hooks, log, clock, delivery } = await setUpAt(3)
    hooks.restoreScript.push(down)
    log.snapshot = new FakeSnapshot(3, 3, 'right')
    log.rules.repair = { index: 3, hasSnapshot: true }
    await clock.advance(5000)
    assert.deepEqual([hooks.restored, log.rules.replacements, delivery.appliedIndex], [['right'], 1, 3])
  })
})
