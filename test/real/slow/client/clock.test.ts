// The client in a process whose timers are faked, or whose `hrtime` is not the clock of the machine.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readdir, readFile } from 'node:fs/promises'
import { after, before, test } from 'node:test'
import { promisify } from 'node:util'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { hostOffsetMs, nowMs } from '../../../../src/js/client/clock.ts'
import { offsetMsOf } from '../../../../src/js/client/session/sidecar-clock.ts'

let cluster: ClusterProcesses

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
})
after(() => cluster.close())

/** Returns the lines that the module prints. */
async function run(code: string): Promise<readonly string[]> {
  const head = `const url = '${cluster.get('n1').apiUrl}'\n`
  const args = ['--no-warnings', '--input-type=module', '--eval', head + code]
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 })
  return stdout.trim().split('\n')
}

const load = `const { createClient } = await import('${new URL('../../../../dist/client.mjs', import.meta.url)}')`
/** The timers of node:test, and the clocks as jest and vitest stop them. */
const fake = `
  const { mock } = await import('node:test')
  mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'] })
  globalThis.performance = { now: () => 0 }
  process.hrtime.bigint = () => 0n`

for (const [when, start] of [
  ['after', `${load}\n${fake}`],
  ['before', `${fake}\n${load}`],
]) {
  test(`jobs, locks, time-outs and repeats work with timers that were faked ${when} the import`, async () => {
    const lines = await run(`${start}
      const raft = createClient({ url })
      const queue = raft.queue('${when}')
      const added = await Promise.all([queue.add(1), queue.add(2)])
      await queue.result(added[0].id, { timeoutMs: 300 }).catch(({ code }) => console.log(code))
      const worker = queue.work(({ data }) => data * 2)
      console.log(await queue.result(added[1].id))
      await worker.stop()
      await raft.lock('a', () => raft.lock('a', () => {}, { wait: 50 })).catch(({ code }) => console.log(code))
      await raft.close()
      const away = createClient({ url: 'unix:${cluster.get('n1').dataDir}/missing' })
      await away.kv.get('k', { timeoutMs: 300 }).catch(({ code }) => console.log(code))`)
    assert.deepEqual(lines, ['job-pending', '4', 'lock-held', 'unreachable'])
  })
}

test('steps begin although a test tool has moved the clock of node:perf_hooks a day ahead', async () => {
  const lines = await run(`${load}
    const raft = createClient({ url })
    const queue = raft.queue('steps')
    await queue.work((_, { step }) => step('a', () => 'begun')).ready
    performance.now = () => 86_400_000
    console.log(await queue.result((await queue.add(1)).id))
    await raft.close()`)
  assert.deepEqual(lines, ['begun'])
})

test('a local client holds locks without pings when `hrtime` begins with its process', async () => {
  const lines = await run(`
    process.hrtime.bigint = () => BigInt(Math.round(performance.now() * 1e6))
    ${load}
    const raft = createClient({ url })
    await raft.lock('b', async () => {
      const { id } = await raft.session()
      console.log((await fetch(url + '/v1/sessions/' + id + '/ping', { method: 'POST' })).status)
    })`)
  // The sidecar refuses the ping of a session that needs none.
  assert.deepEqual(lines, ['410'])
})

test('without a shared clock, a stream that was slow to open neither shortens nor extends locks', (t) => {
  const readMs = Math.round(nowMs())
  t.mock.method(Object.getPrototypeOf(performance), 'now', () => readMs)
  t.mock.method(Date, 'now', () => 50_000)
  const [askedMs, sidecarMs] = [readMs - 9000, (hostOffsetMs() ?? 0) + 1e9]
  const sentMs = (unixMs: number) => Math.round(offsetMsOf({ nowMs: sidecarMs, unixMs }, askedMs) + sidecarMs)
  assert.equal(sentMs(48_000), readMs - 2001)
  // A wall clock that has jumped, or that is faked, does not count.
  assert.deepEqual([sentMs(60_000), sentMs(0)], [askedMs, askedMs])
})

test('only clock.ts uses the timers and clocks that tests can fake', async () => {
  const fakeable = /\bset(Timeout|Interval|Immediate)\b|\bperformance\.|\bhrtime\.|node:timers|AbortSignal\.timeout/
  const folder = new URL('../../../../src/js/client/', import.meta.url)
  const users: string[] = []
  for (const name of await readdir(folder)) {
    if (name.endsWith('.ts') && fakeable.test(await readFile(new URL(name, folder), 'utf8'))) users.push(name)
  }
  assert.deepEqual(users, ['clock.ts'])
})
