// Searches for a history that shows a planted bug.

import type { PlantedBug } from '../bugs/bug.ts'
import type { AnyFaultKind } from '../seed.ts'
import type { Report } from '../worker.ts'
import { isCrash, showsBug } from './crashes.ts'
import { type PoolOptions, runSeeds } from './pool.ts'
import { chooseSeeds, type Selection } from './selections.ts'

export interface Catch {
  readonly histories: number
  /** The history that shows the bug. */
  readonly report: Report | null
  /** The last failure that did not count, such as a crash. */
  readonly otherFailure: string | null
}

type Prey = Omit<PlantedBug, 'name' | 'directed'>

/** The cheapest full seeds that reach the bug, or those of the whole stack. */
function groundsOf(bug: Prey): { readonly only: readonly Selection[]; readonly without: readonly AnyFaultKind[] } {
  if (bug.needsWholeStack) return { only: ['whole-stack'], without: [] }
  if (bug.needsWorstDay) return { only: ['worst-day'], without: [] }
  const needs = {
    fleets: bug.needsFleet,
    sessions: bug.needsSessions && !bug.needsFleet,
    workflows: bug.needsWorkflows && !bug.needsFleet,
    instances: bug.needsInstances,
    listeners: bug.needsListeners,
    erasures: bug.needsErasures,
    'large-values': bug.needsLargeValues,
    'lost-files': bug.needsLostFiles,
  }
  const only = (Object.keys(needs) as (keyof typeof needs)[]).filter((name) => needs[name])
  const unneeded = (['fleets', 'sessions', 'erasures', 'large-values', 'lost-files'] as const).filter(
    (name) => !needs[name],
  )
  const hasClusters = only.every((name) => ['fleets', 'sessions', 'workflows'].includes(name))
  return {
    only,
    without: [
      'small',
      'whole-stack',
      'worst-day',
      'status',
      ...unneeded,
      ...(hasClusters ? [] : ['clusters' as const]),
    ],
  }
}

/** A bug that has shown itself only by this many crashes will hardly do anything else. */
const maxCrashes = 10

/** Runs seeds, beginning with `from`, until one of them shows the bug. Rejects when the bug cannot be planted. */
export async function hunt(bug: Prey, from: number, seeds: number): Promise<Catch> {
  let histories = 0
  let crashes = 0
  let caught: Report | null = null
  let otherFailure: string | null = null
  const { only, without } = groundsOf(bug)
  await runSeeds({
    seeds: chooseSeeds({ from, count: seeds, only, without, parts: bug.needsWholeStack ?? [] }),
    without,
    jobs: 1,
    patches: bug.patches,
    onReport: (report) => {
      histories++
      if (report.violation === null) return true
      const failure = `${report.violation.invariant}: ${report.violation.message}`
      if (showsBug(bug, failure)) caught = report
      else otherFailure = `seed ${report.seed}: ${failure}`
      if (isCrash(failure)) crashes++
      return caught === null && crashes < maxCrashes
    },
  })
  return { histories, report: caught, otherFailure }
}

/**
 * Runs the seed that has caught each bug again, without that bug. Returns the bugs whose seeds still fail. Many bugs
 * share a seed, and a process needs seconds to reach its full speed, so the seeds run together.
 */
export async function falselyCaught<Bug extends Prey>(
  seeds: ReadonlyMap<Bug, number>,
  options: Pick<PoolOptions, 'jobs' | 'patches'>,
): Promise<Bug[]> {
  const groups = new Map<string, [Bug, number][]>()
  for (const [bug, seed] of seeds) {
    const key = JSON.stringify(groundsOf(bug).without)
    groups.set(key, [...(groups.get(key) ?? []), [bug, seed]])
  }
  const found: Bug[] = []
  for (const [key, group] of groups) {
    const onReport = ({ seed, violation }: Report) => {
      if (violation !== null) found.push(...group.filter(([, each]) => each === seed).map(([bug]) => bug))
      return true
    }
    await runSeeds({
      seeds: [...new Set(group.map(([, seed]) => seed))],
      without: JSON.parse(key),
      ...options,
      onReport,
    })
  }
  return found
}
