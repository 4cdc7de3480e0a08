// Measures how well the simulator finds bugs: plants each bug, and checks that a seed or the bug's directed test
// catches it. The seed that last caught a bug runs first, so that all bugs together take only minutes.

import { readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { project } from '../../../scripts/build/compile.ts'
import type { PlantedBug } from '../bugs/bug.ts'
import { plantedBugs } from '../bugs/planted-bugs.ts'
import type { AnyFaultKind } from '../seed.ts'
import type { Report } from '../worker.ts'
import { runDirected } from './directed-test.ts'
import { runSeeds } from './pool.ts'
import { chooseSeeds, type Selection } from './selections.ts'

const usage = `Usage: npm run sim:bugs -- [options]
  --only TEXT    only the bugs whose name contains this text
  --sessions     only the bugs of sessions, locks, keys, queues and schedules
  --fleets       only the bugs that need a fleet
  --instances    only the bugs of versions, differences and repairs of the application
  --listeners    only the bugs of wait=delivered, redeliver and the positions of listeners
  --whole-stack  only the bugs of the API, the client, the hooks and defineMachine
  --seeds N      maximum number of histories per bug (default 3000)
  --fresh        ignore the known seeds: shows how many histories each bug takes
  --from N       with --fresh: the first seed (default: random)
  --jobs N       how many bugs run at the same time (default: one per core)`

export interface Catch {
  readonly histories: number
  readonly report: Report | null
}

interface Verdict {
  readonly text: string
  readonly isCaught: boolean
}

const seedsPath = join(project, 'test/sim/bugs/seeds.json')

/**
 * The seed that last caught each bug. After a change of the code, the search continues from this seed if it no longer
 * catches the bug.
 */
export function knownSeeds(): Record<string, number> {
  return JSON.parse(readFileSync(seedsPath, 'utf8')) as Record<string, number>
}

/** Leaves out bugs that no longer exist. The others keep their order, so the file changes only when a seed does. */
function writeSeeds(known: Readonly<Record<string, number>>): void {
  const kept = Object.entries(known).filter(([name]) => plantedBugs.some((bug) => bug.name === name))
  writeFileSync(seedsPath, `${JSON.stringify(Object.fromEntries(kept), null, 2)}\n`)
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

/** Runs seeds, beginning with `from`, until one of them fails. Rejects when the bug cannot be planted. */
export async function hunt(bug: Prey, from: number, seeds: number): Promise<Catch> {
  let histories = 0
  let caught: Report | null = null
  const { only, without } = groundsOf(bug)
  await runSeeds({
    seeds: chooseSeeds({ from, count: seeds, only, without, parts: bug.needsWholeStack ?? [] }),
    without,
    jobs: 1,
    patches: bug.patches,
    onReport: (report) => {
      histories++
      if (report.violation !== null) caught = report
      return caught === null
    },
  })
  return { histories, report: caught }
}

/** Returns the exit code: 0 when every bug was caught. */
export async function main(args: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seeds: { type: 'string', default: '3000' },
      fresh: { type: 'boolean', default: false },
      from: { type: 'string', default: String(Math.floor(Math.random() * 1_000_000_000)) },
      jobs: { type: 'string', default: String(availableParallelism()) },
      sessions: { type: 'boolean', default: false },
      fleets: { type: 'boolean', default: false },
      instances: { type: 'boolean', default: false },
      listeners: { type: 'boolean', default: false },
      'whole-stack': { type: 'boolean', default: false },
      only: { type: 'string', default: '' },
      help: { type: 'boolean', default: false },
    },
  })
  if (values.help) {
    console.log(usage)
    return 0
  }
  const seeds = Number(values.seeds)
  const known = knownSeeds()
  const chosen = plantedBugs.filter(
    ({ name, needsSessions, needsFleet, needsInstances, needsListeners, needsWholeStack }) =>
      name.includes(values.only) &&
      (needsSessions || !values.sessions) &&
      (needsFleet || !values.fleets) &&
      (needsWholeStack || !values['whole-stack']) &&
      (needsListeners || !values.listeners) &&
      (needsInstances || !values.instances),
  )
  const waiting = [...chosen]
  let missed = 0
  const work = async () => {
    for (let bug = waiting.shift(); bug !== undefined; bug = waiting.shift()) {
      const from = values.fresh ? Number(values.from) : known[bug.name]
      const verdict = await check(bug, { from, seeds, isFresh: values.fresh, known }).catch((error: unknown) => ({
        text: `CANNOT BE PLANTED: ${String(error)}`,
        isCaught: false,
      }))
      console.log(`${bug.name.padEnd(60)} ${verdict.text}`)
      if (!verdict.isCaught) missed++
      writeSeeds(known)
    }
  }
  await Promise.all(Array.from({ length: Number(values.jobs) }, work))
  console.log(`${chosen.length} planted bugs, ${missed} of them not caught`)
  return missed === 0 ? 0 : 1
}

interface CheckOptions {
  /** First seed to run. Undefined: no known seed catches the bug. */
  readonly from: number | undefined
  readonly seeds: number
  readonly isFresh: boolean
  /** Known seeds by name of the bug. The check updates the seed of its bug. */
  readonly known: Record<string, number>
}

async function check(bug: PlantedBug, { from, seeds, isFresh, known }: CheckOptions): Promise<Verdict> {
  const { name, directed } = bug
  // The directed test is faster than a search for another seed.
  const budget = directed === undefined || isFresh ? seeds : from === undefined ? 0 : 1
  const { histories, report } = budget === 0 ? { histories: 0, report: null } : await hunt(bug, from ?? 1, budget)
  if (report !== null) {
    if (!isFresh || known[name] === undefined) known[name] = report.seed
    const count = `${histories} ${histories === 1 ? 'history' : 'histories'}`
    return { text: `${count.padStart(14)} (seed ${report.seed}): ${report.violation?.invariant}`, isCaught: true }
  }
  if (!isFresh) delete known[name]
  if (directed === undefined) return { text: `MISSED by ${histories} histories`, isCaught: false }
  const outcome = await runDirected(bug, directed)
  const words = { fails: 'caught by', hangs: 'TIMED OUT in', passes: 'MISSED by' }[outcome]
  return { text: `${words} the directed test ${directed}`, isCaught: outcome === 'fails' }
}
