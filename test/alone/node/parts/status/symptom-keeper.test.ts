// The counts of failed calls across restarts, with the real file on a disk in memory.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Clock } from '../../../../../src/server/node/ports.ts'
import { Symptoms } from '../../../../../src/server/node/shared/symptoms.ts'
import { SymptomKeeper } from '../../../../../src/server/node/status/symptom-keeper.ts'
import { openSmallCaches } from '../../../../../src/server/storage/small-files/small-caches.ts'
import { MemoryDisk } from '../../../../tools/storage/memory-disk.ts'

const directory = '/data'
const path = `${directory}/failing-calls`
const failures = 'x'.repeat(12)

function newMachine() {
  const machine = new MemoryDisk()
  machine.createDirectory(directory)
  let unixMs = 1_700_000_000_000
  /**
   * Runs a new process, `pauseMs` after the last one has ended. Each character is one second: `x` has a failure, `.` a
   * success, and a space no call. Returns whether the process reports failing calls at its end.
   */
  async function run(pattern: string, pauseMs = 0): Promise<boolean> {
    unixMs += pauseMs
    const startMs = unixMs
    const clock = { unixMs: () => unixMs, monotonicMs: () => unixMs - startMs } as Clock
    const symptoms = new Symptoms(clock)
    const caches = await openSmallCaches(machine.mount(), directory)
    const keeper = new SymptomKeeper({ clock, caches }, symptoms)
    for (const step of pattern) {
      unixMs += 1000
      if (step !== ' ') symptoms.delivered(step === 'x' ? 'an error\nof two lines' : null)
      keeper.tick(clock.monotonicMs())
      await caches.settled()
    }
    return symptoms.isFailing('deliveries', clock.monotonicMs())
  }
  return { machine, run }
}

const cases: readonly [name: string, before: string, pauseMs: number, after: string, isReported: boolean][] = [
  ['failures are reported from the first moment of the next process', failures, 2000, '', true],
  ['the report goes on while the next calls fail', failures, 40_000, 'x'.repeat(5) + ' '.repeat(30), true],
  ['the report ends after ten seconds of successful calls', failures, 0, '.'.repeat(10), false],
  ['the time without a process counts as time without calls', failures, 50_000, '', false],
  ['a small step of the clock keeps the report', failures, -2000, '', true],
  ['counts from the future are dropped', failures, -3_600_000, '', false],
  ['successful calls of the earlier process count too', 'x....x....', 0, 'xx', false],
  ['the time without a process does not count as time with failures', 'x', 30_000, 'x', false],
  ['two short outages are not reported', 'xxx.', 15_000, 'xxx', false],
]
for (const [name, before, pauseMs, after, isReported] of cases)
  test(`after a restart, ${name}`, async () => {
    const { run } = newMachine()
    await run(before)
    assert.equal(await run(after, pauseMs), isReported)
  })

test('failures are reported although no process lives for ten seconds', async () => {
  const { run } = newMachine()
  assert.deepEqual([await run('xxxx'), await run('xxxx'), await run('xxxx')], [false, false, true])
})

test('the file exists only while calls fail, and is never synced', async () => {
  const { machine, run } = newMachine()
  await run('....')
  assert.equal(machine.count('write'), 0)
  await run(failures)
  assert.deepEqual([...machine.files().keys()], [path])
  await run(' ', 60_000)
  assert.deepEqual([...machine.files().keys()], [])
  assert.equal(machine.count('sync'), 0)
})

test('a damaged file is ignored', async () => {
  for (const damage of [
    (text: string) => text.replace('an error', 'no error'),
    (text: string) => text.slice(0, 9),
    () => '',
  ]) {
    const { machine, run } = newMachine()
    await run(failures)
    machine.put(path, Buffer.from(damage(String(machine.files().get(path)))))
    assert.equal(await run(''), false)
  }
})

test('on a full disk, the process still reports its own failures, and leaves no file', async () => {
  const { machine, run } = newMachine()
  machine.capacityBytes = 10
  assert.equal(await run(failures), true)
  assert.deepEqual([...machine.files().keys()], [])
})
