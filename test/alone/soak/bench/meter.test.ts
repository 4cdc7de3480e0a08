import assert from 'node:assert/strict'
import { pbkdf2 } from 'node:crypto'
import { once } from 'node:events'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import { startMeter } from '../../../../scripts/bench/meter.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { needsLinux } from '../../../tools/platform.ts'

function ownCpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

const skip = needsLinux('the /proc')

test('the meter agrees with the process about the CPU time of threads other than the main one', { skip }, async () => {
  const read = startMeter([process.pid])
  const beforeMs = ownCpuMs()
  while (ownCpuMs() < beforeMs + 200) await promisify(pbkdf2)('password', 'salt', 50_000, 32, 'sha256')
  const ratio = read().cpuMs / (ownCpuMs() - beforeMs)
  assert.ok(ratio > 0.5 && ratio < 2, `the ratio is ${ratio}`)
})

test('the meter does not subtract the earlier time of a thread that has ended', { skip }, async () => {
  const worker = new Worker('setInterval(() => {}, 1000)', { eval: true, execArgv: [] })
  await once(worker, 'online')
  const read = startMeter([process.pid])
  await worker.terminate()
  assert.ok(read().cpuMs >= 0)
})

test('the meter counts the wake-ups since its start', { skip }, async () => {
  const before = process.resourceUsage().voluntaryContextSwitches
  const read = startMeter([process.pid])
  await until('five wake-ups', () => read().wakeUps >= 5)
  assert.ok(read().wakeUps <= process.resourceUsage().voluntaryContextSwitches - before)
})
