// Shows how many runs each exemption touches. One that touches most runs leaves little of its check.

import { type Excuse, excusedOutcomes } from '../exemptions.ts'

export interface ExcusedRun {
  readonly seed: number
  readonly excuses: readonly Excuse[]
}

export function describeExcuses(runs: readonly ExcusedRun[]): string {
  const all = (Object.keys(excusedOutcomes) as Excuse[])
    .map((name) => ({ name, seeds: runs.filter(({ excuses }) => excuses.includes(name)).map(({ seed }) => seed) }))
    .sort((a, b) => b.seeds.length - a.seeds.length)
  const line = (count: number, text: string) => `${String(count).padStart(6)} ${text}`
  const used = all.filter(({ seeds }) => seeds.length > 0)
  const unused = all.slice(used.length).map(({ name }) => name)
  return [
    `Runs that each exemption touches, of ${runs.length}, with their first seeds (see test/README.md):`,
    ...used.map(({ name, seeds }) => line(seeds.length, `${name} (${seeds.slice(0, 3).join(', ')})`)),
    ...(unused.length > 0 ? [line(0, unused.join(', '))] : []),
  ].join('\n')
}
