import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { count, listOf, readOptions } from '../../../../scripts/bench/options.ts'

test('the benchmark refuses a wrong option at once, with one line that names it', (t) => {
  const printed = t.mock.method(console, 'error', () => {})
  t.mock.method(process, 'exit', (code: number) => assert.fail(`exit ${code}`))
  const refusals: readonly (readonly [() => unknown, RegExp])[] = [
    [() => readOptions(['--round', '3']), /Unknown option '--round'/],
    [() => readOptions(['jobs']), /Unexpected argument 'jobs'/],
    [() => readOptions(['--without', 'floor,redis']), /--without redis: choose from .*bullmq/],
    [() => readOptions(['--part', 'fail-over', '--seconds', '1']), /--seconds: it has no effect/],
    [() => readOptions(['--part', 'jobs', '--hop-ms', '1']), /--hop-ms: it has no effect/],
    [() => readOptions(['--part', 'zones', '--clients', '1']), /--clients: it has no effect/],
    [() => readOptions(['--part', 'tail', '--clients', '1']), /--clients: it has no effect/],
    [() => readOptions(['--clients', '1']), /--clients: it has no effect on --part listeners/],
    [() => readOptions(['--against', import.meta.dirname]), /it has no package\.json/],
    [() => readOptions(['--json', join(import.meta.dirname, 'missing/out.json')]), /--json .* write to/],
    [() => readOptions(['--json', import.meta.dirname]), /--json .* write to/],
    [() => count('rounds', '1.5'), /--rounds 1\.5: it is not a whole number/],
    [() => count('rounds', 'Infinity'), /--rounds Infinity: it is not a positive number/],
  ]
  for (const [read, message] of refusals) {
    assert.throws(read, /exit 64/)
    const line = String(printed.mock.calls.at(-1)?.arguments[0])
    assert.match(line, message)
    assert.doesNotMatch(line, /\n/)
  }
})

test('the benchmark times the listeners, unless a part or a load is given', () => {
  const parts = [[], ['--load', 'keys'], ['--part', 'jobs']].map((args) => readOptions(args).part)
  assert.deepEqual(parts, ['listeners', 'throughput', 'jobs'])
})

test('a list of the benchmark may have spaces after its commas', () => {
  const { without = '' } = readOptions(['--part', 'fail-over', '--without', 'floor, etcd'])
  assert.deepEqual(listOf(without), ['floor', 'etcd'])
})
