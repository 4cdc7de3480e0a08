// An application is restored from a snapshot when it is empty, or when the log no longer has the commands that it
// needs.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError, InvalidSnapshotError } from '../../../src/server/base/errors.ts'
import { pollMs } from '../../../src/server/delivery/shared/obstacle.ts'
import { FakeLog, FakeSnapshot } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { commands, down, failure, type ScriptedHooks, setUp, setUpAt } from './kit.ts'

/** A log with the entries 8 to 10. Command 6 is the last command in the snapshot at 7. */
function compactedLog(): FakeLog {
  const log = new FakeLog()
  log.append(...commands(1, 6), entry({ term: 3, index: 7, kind: 'noop' }), ...commands(8, 10))
  log.compact(7)
  log.snapshot = new FakeSnapshot(7, 6, 'state ', 'at 6')
  return log
}

test('an empty application is restored, and gets the commands after the snapshot', async () => {
  const { hooks, log, clock, events, alarms, delivery, start } = setUp({ log: compactedLog() })
  start()
  delivery.commit(10)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', 'restore 6', 'position', '6: 8 9 10'])
  assert.deepEqual(hooks.restored, ['state at 6'])
  assert.deepEqual(events, ['restored 7', '10 [8 9 10] ["r8","r9","r10"]'])
  assert.deepEqual(alarms, ['restoring: The application is being restored from the snapshot at 7', 'resumed'])
  assert.equal(delivery.blocked, null)
  assert.equal((log.snapshot as FakeSnapshot).closed, log.opened)
})

test('an empty application is restored although the log has every command, because that is faster', async () => {
  const log = compactedLog()
  log.compact(0)
  const { hooks, clock, delivery, start } = setUp({ log })
  start()
  delivery.commit(10)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', 'restore 6', 'position', '6: 8 9 10'])
})

for (const [name, snapshot, outcome] of [
  ['there is no snapshot', null, null],
  ['the snapshot has no application state', new FakeSnapshot(4, null), null],
  ['the application has no PUT /snapshot hook', new FakeSnapshot(4, 4, 'state'), { type: 'not-offered' }],
] as const) {
  test(`an empty application gets every command from the log when ${name}`, async () => {
    const { hooks, log, clock, alarms, delivery, start } = setUp({ maxBatchCommands: 1 })
    log.snapshot = snapshot
    if (outcome !== null) hooks.restoreScript.push(outcome)
    log.append(entry({ term: 3, index: 1, kind: 'noop' }), ...commands(2, 5))
    start()
    delivery.commit(5)
    await clock.settle()
    assert.deepEqual(
      hooks.calls.filter((call) => call !== 'restore 4'),
      ['position', '0: 2', '2: 3', '3: 4', '4: 5'],
    )
    // The snapshot is opened once for the results, and once for the application.
    assert.equal(log.opened, 2)
    assert.equal(
      alarms.some((alarm) => !/^restoring|^resumed/.test(alarm)),
      false,
    )
  })
}

for (const [position, calls, events] of [
  [5, ['position', 'restore 6', 'position', '6: 8 9 10'], ['5 [] null', 'restored 7', '10']],
  // The application has already applied every command of the snapshot.
  [6, ['position', '6: 8 9 10'], ['6 [] null', '7 [] []', '10']],
  [7, ['position', '7: 8 9 10'], ['7 [] null', '10']],
  [9, ['position', '9: 10'], ['9 [] null', '10']],
] as const) {
  test(`an application at ${position} catches up from a log that begins at 8 and a snapshot that ends with command 6`, async () => {
    const kit = setUp({ log: compactedLog() })
    kit.hooks.told = position
    kit.start()
    kit.delivery.commit(10)
    await kit.clock.settle()
    assert.deepEqual(kit.hooks.calls, calls)
    assert.deepEqual(
      kit.events.map((event) => (event.startsWith('10 ') ? '10' : event)),
      events,
    )
    assert.equal(kit.delivery.blocked, null)
  })
}

/** As after `restore` or `recover`: the snapshot ends with command `last`, and the indexes up to 9 were left out. */
function restoredLog(last: number): FakeLog {
  const log = new FakeLog()
  log.append(
    ...commands(1, 6),
    entry({ term: 3, index: 7, kind: 'noop' }),
    entry({ term: 3, index: 8, kind: 'noop' }),
    entry({ term: 3, index: 9, kind: 'noop' }),
    ...commands(10, 11),
  )
  log.compact(9)
  log.snapshot = new FakeSnapshot(9, last, last === 0 ? '' : 'state')
  return log
}

for (const [position, calls] of [
  [6, ['position', '6: 10 11']],
  [8, ['position', 'restore 6', 'position', '6: 10 11']],
  [5, ['position', 'restore 6', 'position', '6: 10 11']],
] as const) {
  test(`in a restored cluster, an application at ${position} continues from the state of the backup, which ends with command 6`, async () => {
    const { hooks, clock, delivery, start } = setUp({ log: restoredLog(6) })
    hooks.told = position
    start()
    delivery.commit(11)
    await clock.settle()
    assert.deepEqual(hooks.calls, calls)
    assert.equal(delivery.blocked, null)
  })
}

test('an application with the state of another cluster gets no command until it is emptied', async () => {
  const { hooks, clock, delivery, start } = setUp({ log: restoredLog(0) })
  hooks.told = 8
  start()
  delivery.commit(11)
  await clock.settle()
  assert.match(delivery.blocked ?? '', /is at 8, where this cluster has no command.* empty the application/)
  hooks.told = 0
  await clock.advance(1000)
  assert.deepEqual(hooks.calls, ['position', '0: 10 11'])
  assert.equal(delivery.blocked, null)
})

test('the entries in a snapshot count as committed before the commit index is known', async () => {
  const { hooks, clock, events, delivery, start } = setUp({ log: compactedLog() })
  start()
  await clock.settle()
  assert.equal(delivery.appliedIndex, 7)
  await clock.advance(1000)
  assert.equal(delivery.blocked, null)
  hooks.takeCalls()
  delivery.commit(7)
  delivery.commit(8)
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['6: 8'])
  assert.deepEqual(events, ['restored 7', '8 [8] ["r8"]'])
})

test('no command is delivered during a restore, and the status reports the restore', async () => {
  const { hooks, clock, events, delivery, start } = setUp({ log: compactedLog() })
  hooks.holdsSnapshots = true
  start()
  delivery.commit(10)
  await clock.advance(600_000)
  assert.deepEqual(hooks.calls, ['position', 'restore 6'])
  assert.equal(delivery.appliedIndex, 0)
  assert.equal(delivery.blocked, 'The application is being restored from the snapshot at 7')
  await assert.rejects(delivery.snapshotAt(10), /is being restored from the snapshot at 7/)
  assert.deepEqual(events, [])
  hooks.release()
  await clock.settle()
  assert.equal(delivery.appliedIndex, 10)
  assert.equal(delivery.blocked, null)
})

test('while a large state is sent again, the status still says why the last attempt failed', async () => {
  const { hooks, clock, delivery, start } = setUp({ log: compactedLog() })
  hooks.holdsSnapshots = true
  hooks.restoreScript.push(failure('unavailable', 'The application answered 408 to a snapshot'))
  start()
  delivery.commit(10)
  await clock.advance(300_000)
  hooks.release()
  await clock.settle()
  const why =
    /The application answered 408 to a snapshot\. This was after 300 s: the server of the application may limit the time/
  assert.match(delivery.blocked ?? '', why)
  await clock.advance(60_000)
  assert.match(delivery.blocked ?? '', /^The application is being restored from the snapshot at 7\. The last attempt/)
  assert.match(delivery.blocked ?? '', why)
  hooks.release()
  await clock.settle()
  assert.equal(delivery.blocked, null)
})

for (const [name, older] of [
  ['an older one', new FakeSnapshot(7, 6, 'state at 6')],
  ['none', null],
] as const) {
  test(`a snapshot that is installed while delivery looks for one and finds ${name} is restored immediately`, async () => {
    const log = compactedLog()
    const { hooks, clock, events, delivery, start } = setUp({ log })
    log.openSnapshot = async () => {
      log.opened++
      // The first call is for the results.
      if (log.opened > 2) return new FakeSnapshot(10, 10, 'state at 10')
      if (log.opened === 2) log.compact(10)
      return older
    }
    start()
    delivery.commit(10)
    await clock.settle()
    assert.deepEqual([hooks.restored, events, delivery.blocked], [['state at 10'], ['restored 10'], null])
    assert.equal(older?.closed ?? 2, 2)
  })
}

/** A snapshot of the leader replaces the log through 8. */
function install({ log, delivery }: Pick<ReturnType<typeof setUp>, 'log' | 'delivery'>): void {
  log.compact(8)
  log.snapshot = new FakeSnapshot(8, 8, 'state at 8')
  delivery.installed()
  delivery.commit(9)
}

test('an installed snapshot is restored after the answer to the batch in flight', async () => {
  const kit = await setUpAt(2)
  const { hooks, log, clock, events, delivery } = kit
  log.append(...commands(3, 9))
  hooks.holds = true
  delivery.commit(3)
  await clock.settle()
  install(kit)
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['2: 3'])
  hooks.holds = false
  hooks.release()
  await clock.settle()
  assert.deepEqual(hooks.calls, ['restore 8', 'position', '8: 9'])
  assert.deepEqual(events, ['3 [3] ["r3"]', 'restored 8', '9 [9] ["r9"]'])
})

test('a snapshot that is installed during a read of the log is restored after that read', async () => {
  const kit = await setUpAt(2)
  const { hooks, log, clock, events, delivery } = kit
  log.append(...commands(3, 9))
  const { read } = log
  let finish = () => {}
  Object.assign(log, {
    read: (from: number, through: number, maxBytes: number) =>
      new Promise((resolve) => {
        finish = () => resolve(read(from, through, maxBytes))
      }),
  })
  delivery.commit(4)
  await clock.settle()
  install(kit)
  finish()
  await clock.settle()
  assert.deepEqual(hooks.calls, ['restore 8', 'position'])
  assert.deepEqual(events, ['restored 8'])
})

for (const [name, outcome] of [
  ['a failed batch', down],
  ['a rejected command', { type: 'rejected', index: 3, reason: 'never' }],
  ['an answer that shows a wrong setting', failure('misconfigured', 'no such hook', 30_000)],
] as const) {
  test(`an installed snapshot ends the wait after ${name}`, async () => {
    const kit = await setUpAt(2)
    const { hooks, log, clock, events, alarms, delivery } = kit
    log.append(...commands(3, 9))
    hooks.script.push(outcome)
    delivery.commit(4)
    await clock.settle()
    assert.notEqual(delivery.blocked, null)
    install(kit)
    await clock.settle()
    assert.deepEqual(hooks.calls.slice(-3), ['restore 8', 'position', '8: 9'])
    assert.deepEqual(events, ['restored 8', '9 [9] ["r9"]'])
    assert.equal(delivery.blocked, null)
    assert.equal(alarms.at(-1), 'resumed')
  })
}

test('a snapshot that is installed during a restore is restored next', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp({ log: compactedLog() })
  hooks.holdsSnapshots = true
  start()
  delivery.commit(7)
  await clock.settle()
  log.compact(9)
  log.snapshot = new FakeSnapshot(9, 9, 'state at 9')
  delivery.installed()
  delivery.commit(10)
  hooks.holdsSnapshots = false
  hooks.release()
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', 'restore 6', 'position', 'restore 9', 'position', '9: 10'])
  assert.deepEqual(events, ['restored 7', 'restored 9', '10 [10] ["r10"]'])
})

for (const [name, outcome, alarm, waitMs] of [
  ['the application postpones', failure('unavailable', 'busy', 7000), 'unavailable: busy', 7000],
  ['gets no answer', failure('unavailable', 'reset'), 'unavailable: reset', 100],
  ['gets a malformed answer', failure('malformed', '202'), 'malformed: 202', 100],
  [
    'reads an invalid snapshot',
    new InvalidSnapshotError('it is truncated'),
    'unreadable: Cannot restore the application from the newest snapshot: it is truncated',
    100,
  ],
] as const) {
  test(`a restore that ${name} is an obstacle, and the retry uses the newest snapshot`, async () => {
    const { hooks, log, clock, events, alarms, delivery, start } = setUp({ log: compactedLog() })
    hooks.restoreScript.push(outcome)
    start()
    delivery.commit(10)
    await clock.settle()
    assert.equal((log.snapshot as FakeSnapshot).closed, log.opened)
    assert.equal(alarms.at(-1), alarm)
    assert.equal(delivery.appliedIndex, 0)
    assert.deepEqual(events, [])
    assert.deepEqual(new Set(clock.dueInMs), new Set([waitMs, pollMs]))
    log.snapshot = new FakeSnapshot(9, 9, 'state at 9')
    await clock.advance(waitMs)
    assert.deepEqual(hooks.restored, ['state at 9'])
    assert.deepEqual(events, ['restored 9', '10 [10] ["r10"]'])
    assert.equal(delivery.blocked, null)
  })
}

/** After its first restore, the application reports `told` as its position. */
function afterFirstRestore(hooks: ScriptedHooks, told: number | Error): void {
  const { restore } = hooks
  hooks.restore = async (state) => {
    hooks.restore = restore
    const outcome = await restore.call(hooks, state)
    hooks.told = told
    return outcome
  }
}

test('an application that acknowledges a restore and reports another position is restored again', async () => {
  const { hooks, clock, events, alarms, delivery, start } = setUp({ log: compactedLog() })
  afterFirstRestore(hooks, 0)
  start()
  delivery.commit(10)
  await clock.settle()
  assert.equal(alarms.at(-1), 'malformed: The application was restored to 6, but answers that it is at 0')
  assert.deepEqual(events, [])
  await clock.advance(100)
  assert.deepEqual(events, ['restored 7', '10 [8 9 10] ["r8","r9","r10"]'])
})

test('an application that was unavailable right after its restore is not restored again', async () => {
  const { hooks, clock, events, alarms, delivery, start } = setUp({ log: compactedLog() })
  afterFirstRestore(hooks, new Error('refused'))
  start()
  delivery.commit(10)
  await clock.settle()
  assert.match(alarms.at(-1) ?? '', /Cannot verify that the application restored the snapshot at 7: refused/)
  hooks.told = 6
  await clock.advance(100)
  assert.deepEqual(hooks.restored.length, 1)
  assert.deepEqual(events, ['6 [] null', '7 [] []', '10 [8 9 10] ["r8","r9","r10"]'])
})

for (const [name, prepare, sentence, retryMs = 1000] of [
  [
    'there is no snapshot',
    (log: FakeLog) => (log.snapshot = null),
    /and there is no snapshot\. Restore .* to 7 or later/,
  ],
  [
    'the newest snapshot is too old',
    (log: FakeLog, hooks: ScriptedHooks) => {
      log.snapshot = new FakeSnapshot(5, 5, 'x')
      // Without this error, a node that wrongly restores the snapshot would do so forever, and the test would hang.
      hooks.restoreScript.push(new Error('This snapshot must not be restored'))
    },
    /ends at 5/,
  ],
  [
    'the snapshot has no application state',
    (log: FakeLog) => (log.snapshot = new FakeSnapshot(7, null)),
    /the snapshot at 7 has no state of an application/,
  ],
  [
    'the application has no PUT /snapshot hook',
    (_log: FakeLog, hooks: ScriptedHooks) => hooks.restoreScript.push({ type: 'not-offered' }, { type: 'not-offered' }),
    /the application has no PUT \/snapshot hook/,
    // The next attempt sends the state again.
    30_000,
  ],
] as const) {
  test(`delivery stops and says what to do when the log begins too late and ${name}`, async () => {
    const { hooks, log, clock, alarms, delivery, start } = setUp({ log: compactedLog() })
    hooks.told = 2
    prepare(log, hooks)
    start()
    delivery.commit(10)
    await clock.settle()
    assert.match(delivery.blocked ?? '', /needs those from 3 on, the log begins at 8/)
    assert.match(delivery.blocked ?? '', sentence)
    assert.match(alarms.at(-1) ?? '', /^unreadable: /)
    assert.deepEqual(clock.dueInMs, [pollMs, retryMs])
    // An operator has restored the application.
    hooks.told = 9
    await clock.advance(retryMs)
    assert.equal(delivery.appliedIndex, 10)
    assert.equal(delivery.blocked, null)
  })
}

test('an application that lost its state is restored after delivery is rewound', async () => {
  const { hooks, clock, events, delivery, start } = setUp({ log: compactedLog() })
  start()
  delivery.commit(9)
  await clock.settle()
  hooks.takeCalls()
  hooks.script.push({ type: 'elsewhere', position: 0 })
  delivery.commit(10)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['9: 10', 'restore 6', 'position', '6: 8 9 10'])
  assert.deepEqual(events.slice(2), ['rewound 0', 'restored 7', '10 [8 9 10] ["r8","r9","r10"]'])
})

const rot = new FatalError(exitCodes.dataError, 'snapshots/7 is damaged at byte 4711')

for (const [name, prepare] of [
  ['in the application state of a snapshot', (log: FakeLog) => (log.snapshot = new FakeSnapshot(7, 6, 'state ', rot))],
  ['in the head of a snapshot', (log: FakeLog) => (log.snapshot = rot)],
  [
    'in the log',
    (log: FakeLog) => {
      log.snapshot = null
      log.compact(0)
      Object.assign(log, { read: async () => Promise.reject(rot) })
    },
  ],
] as const) {
  test(`bit rot ${name} ends the process, and no further command is delivered`, async () => {
    const log = compactedLog()
    prepare(log)
    const { hooks, clock, events, fatal, delivery, start } = setUp({ log })
    start()
    delivery.commit(10)
    await clock.advance(100_000)
    assert.ok(fatal.length > 0 && fatal.every((error) => error === rot))
    assert.deepEqual(events, [])
    assert.ok(hooks.calls.every((call) => call === 'position' || call === 'restore 6'))
    await delivery.close()
  })
}

test('closing during a restore stops reading the snapshot, and counts the restore only if it completes within 2 seconds', async () => {
  for (const isQuick of [true, false]) {
    const { hooks, log, clock, events, delivery, start } = setUp({ log: compactedLog() })
    log.snapshot = new FakeSnapshot(7, 6, 'state ', 'at ', '6')
    const read: string[] = []
    hooks.restore = async ({ body }) => {
      const chunks = body[Symbol.asyncIterator]()
      for (let i = 0; i < (isQuick ? 4 : 2); i++) read.push(String((await chunks.next()).value))
      await new Promise<void>((resolve) => clock.after(1000, resolve))
      if (!isQuick) await chunks.next()
      hooks.told = 6
      return { type: 'restored' }
    }
    start()
    await clock.settle()
    const closed = delivery.close()
    await clock.advance(2000)
    await closed
    assert.deepEqual(read.slice(0, 2), ['state ', 'at '])
    assert.deepEqual(events, isQuick ? ['restored 7'] : [])
    await clock.advance(100_000)
    assert.deepEqual(clock.dueInMs, [])
  }
})
