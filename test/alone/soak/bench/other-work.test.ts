import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type MachineTimes, otherWorkBetween, readMachineTimes } from '../../../../scripts/bench/other-work.ts'
import { type Measurement, withoutDisturbedRounds } from '../../../../scripts/bench/rounds.ts'
import { needsLinux } from '../../../tools/platform.ts'

const bench = 100

/** Each process is its pid, its parent, its name and its CPU time. */
function machine(atMs: number, stolenMs: number, ...processes: [number, number, string, number][]): MachineTimes {
  return { atMs, stolenMs, processes: processes.map(([pid, parent, name, cpuMs]) => ({ pid, parent, name, cpuMs })) }
}

describe('other work beside a measurement', () => {
  it('the benchmark, its descendants and the threads of the kernel are not other work', () => {
    const at = (ms: number) =>
      machine(
        ms,
        0,
        [1, 0, 'init', 0],
        [9, 2, 'jbd2', ms],
        [bench, 1, 'a', ms],
        [101, bench, 'b', ms],
        [102, 101, 'c', ms],
      )
    assert.equal(otherWorkBetween(at(0), at(1000), bench, 2).share, 0)
  })

  it('a program that ends during the measurement counts only with the time that it used then', () => {
    const before = machine(0, 0, [1, 0, 'make', 0], [7, 1, 'cc', 5000])
    const after = machine(1000, 0, [1, 0, 'make', 5200], [8, 1, 'cc', 300])
    assert.equal(otherWorkBetween(before, after, bench, 2).share, 0.25)
  })

  it('the time of other virtual machines counts', () => {
    const found = otherWorkBetween(machine(0, 100, [7, 1, 'cc', 0]), machine(1000, 400, [7, 1, 'cc', 100]), bench, 2)
    assert.deepEqual(found, { share: 0.2, largest: 'other virtual machines' })
  })

  it('the times of this machine include this process', { skip: needsLinux('the /proc') }, () => {
    const { user, system } = process.cpuUsage()
    const own = readMachineTimes().processes.find(({ pid }) => pid === process.pid)
    assert.equal(own?.parent, process.ppid)
    // Linux rounds both times down to 10 ms.
    assert.ok(own.cpuMs >= (user + system) / 1000 - 20)
  })
})

describe('disturbed rounds', () => {
  /** Other work disturbs only the system `old`. */
  const rounds = (...shares: number[]): Measurement[] =>
    shares.flatMap((share, at) => [
      { case: 'drain', system: 'new', round: at + 1, figures: {}, otherWork: { share: 0, largest: 'init (1)' } },
      { case: 'drain', system: 'old', round: at + 1, figures: {}, otherWork: { share, largest: 'cc (7)' } },
    ])

  it('a round that was disturbed for one system is left out for all', () => {
    const { kept, remarks } = withoutDisturbedRounds(rounds(0.02, 0.4, 0.1))
    assert.deepEqual(
      kept.map(({ round }) => round),
      [1, 1, 3, 3],
    )
    assert.deepEqual(remarks, [
      'drain: 1 of 3 rounds were disturbed, and are left out. Other work took up to 40 % of the cores, most of all cc (7).',
    ])
  })

  it('a case whose rounds were mostly disturbed keeps them, and is marked', () => {
    const { kept, remarks } = withoutDisturbedRounds(rounds(0.3, 0.4, 0))
    assert.deepEqual(
      kept.map((one) => one.case),
      Array(6).fill('!drain'),
    )
    assert.match(String(remarks), /2 of 3 rounds were disturbed, so it is marked with "!": do not quote its figures/)
  })
})
