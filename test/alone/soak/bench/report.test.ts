import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { differences, distributions, summarize, table } from '../../../../scripts/bench/report.ts'
import type { Measurement } from '../../../../scripts/bench/rounds.ts'

/** The machine loses half of its speed in the middle of the run. */
const speeds = [1000, 1040, 980, 1010, 500, 520, 490, 505]

function measured(system: string, factor: number, leftOut?: number): readonly Measurement[] {
  return speeds.flatMap((speed, round) =>
    round === leftOut ? [] : [{ case: '64 clients', system, round, figures: { 'per second': speed * factor } }],
  )
}

describe('the report of a comparison', () => {
  const results = summarize(
    [...measured('old', 1), ...measured('new', 1.25), ...measured('same', 1.25, 3)],
    ['new', 'old', 'same'],
  )

  it('compares figures of the same round, so that a change of the machine does not count', () => {
    const [, old, same] = results.map(({ ratios }) => ratios['per second'])
    assert.deepEqual(old, { median: 1.25, low: 1.25, high: 1.25 })
    assert.deepEqual(same, { median: 1, low: 1, high: 1 })
  })

  it('names only the differences that noise does not explain', () => {
    assert.match(differences(results, 'old'), /64 clients: per second 1\.25 \(1\.25 to 1\.25\)/)
    assert.match(differences(results, 'same'), /64 clients: none/)
  })

  it('shows the median, the 90th percentile and the worst value of waits', () => {
    const waits = Array.from({ length: 50 }, (_, round) => ({
      case: 'leader killed',
      system: 'new',
      round,
      figures: { 'first write ms': 50 - round },
    }))
    assert.match(
      distributions(waits, ['new', 'old']),
      /leader killed: first write ms +median +p90 +worst\nnew +26 +46 +50$/,
    )
  })

  it('fits into 100 columns', () => {
    const figures = Object.fromEntries(['a', 'b', 'c', 'd', 'e', 'f'].map((name) => [name, 123_456]))
    const rows = [1, 2, 3, 4, 5, 6].map((round) => ({
      case: 'case',
      system: 'a very long name of a system',
      round,
      figures,
    }))
    const lines = table(summarize(rows, ['a very long name of a system'])).split('\n')
    assert.ok(lines.every(({ length }) => length <= 100))
  })
})
