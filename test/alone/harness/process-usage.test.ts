import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseCpuMs, parseMiB } from '../../../scripts/harness/process-usage.ts'

it('CPU time is user and system time, whatever the name of the program', () => {
  const stat = '4242 (a (strange) name) S 1 4242 4242 0 -1 4194560 9 0 0 0 250 50 7 8 20 0 11 0 12345 1000 200'
  assert.equal(parseCpuMs(stat), 3_000)
})

it('memory is read from the field that was asked for', () => {
  const status =
    'Name:\tVmRSS: 1 kB\nVmPeak:\t  900000 kB\nVmHWM:\t  204800 kB\nVmRSS:\t  102400 kB\nRssAnon:\t   51200 kB\n'
  assert.deepEqual([parseMiB(status, 'VmRSS'), parseMiB(status, 'VmHWM')], [100, 200])
})
