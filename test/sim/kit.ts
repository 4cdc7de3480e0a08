// Runs seeds for a test, in processes of their own.

import assert from 'node:assert/strict'
import { runSeeds } from './driver/pool.ts'
import type { AnyFaultKind } from './seed.ts'
import type { Report } from './worker.ts'

export interface RunOptions {
  readonly without?: readonly AnyFaultKind[]
  readonly isEnough?: (reports: readonly Report[]) => boolean
}

/** Fails at the first history that breaks an invariant. */
export async function runKept(seeds: readonly number[], { without = [], isEnough }: RunOptions = {}) {
  const reports: Report[] = []
  const onReport = (report: Report) => {
    reports.push(report)
    return report.violation === null && !isEnough?.(reports)
  }
  await runSeeds({ seeds, without, jobs: 2, onReport })
  const option = without.length === 0 ? '' : ` --without ${without}`
  for (const { seed, violation, profile } of reports) {
    const replay = `replay: npm run sim -- --seed ${seed} --trace${option}`
    assert.equal(violation, null, `${violation?.invariant}: ${violation?.message}\n${profile}\n${replay}`)
  }
  return reports
}

/** Each of these seeds has run twice, with the same history. */
export function assertRepeated(reports: readonly Report[], seeds: readonly number[]): void {
  const hashes = seeds.map((seed) => reports.filter((report) => report.seed === seed).map(({ hash }) => hash))
  for (const [first, second] of hashes) assert.equal(first, second)
  assert.equal(new Set(hashes.flat()).size, seeds.length)
}
