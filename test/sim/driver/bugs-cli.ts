// Measures how well the simulator finds bugs: plants each bug, and checks that its directed test or a seed catches it.
// A failure counts only if it is not a crash, and if the same test or seed passes without the bug.

import { readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { project } from '../../../scripts/build/compile.ts'
import { messageOf } from '../../../src/server/base/errors.ts'
import type { PlantedBug } from '../bugs/bug.ts'
import { plantedBugs } from '../bugs/planted-bugs.ts'
import { whyMissed } from './directed-test.ts'
import { falselyCaught, hunt } from './hunt.ts'
import { describeMisfit, findMisfits } from './misfits.ts'

const usage = `Usage: npm run sim:bugs -- [options]
  --only TEXT    only the bugs whose name contains this text
  --sessions     only the bugs of sessions, locks, keys, queues and schedules
  --fleets       only the bugs that need a fleet
  --instances    only the bugs of versions, differences and repairs of the application
  --listeners    only the bugs of wait=delivered, redeliver and the positions of listeners
  --whole-stack  only the bugs of the API, the client, the hooks and defineMachine
  --seeds N      maximum number of histories per bug (default 3000)
  --record       save the seeds that catch the bugs, so that the next search is shorter
  --fresh        ignore the known seeds, and search before a directed test: shows how many histories each bug takes
  --from N       with --fresh: the first seed (default: random)
  --jobs N       how many bugs run at the same time (default: one per core)`

interface Verdict {
  readonly text: string
  readonly isCaught: boolean
  /** The seed that has caught the bug. */
  readonly seed?: number
}

const seedsPath = join(project, 'test/sim/bugs/seeds.json')

/** The seed at which the search for each bug begins. It only saves time: if it misses the bug, the next seeds run. */
function knownSeeds(): Record<string, number> {
  return JSON.parse(readFileSync(seedsPath, 'utf8')) as Record<string, number>
}

/** Leaves out the bugs that need no seed. The others keep their order, so the file changes only when a seed does. */
function writeSeeds(known: Readonly<Record<string, number>>): void {
  const kept = Object.entries(known).filter(([name]) =>
    plantedBugs.some((bug) => bug.name === name && bug.directed === undefined),
  )
  writeFileSync(seedsPath, `${JSON.stringify(Object.fromEntries(kept), null, 2)}\n`)
}

/** Returns the exit code: 0 when every bug was caught. */
export async function main(args: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seeds: { type: 'string', default: '3000' },
      record: { type: 'boolean', default: false },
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
  const misfits = await findMisfits(chosen)
  for (const [bug, reason] of misfits) console.log(describeMisfit(bug, reason))
  const waiting = chosen.filter((bug) => !misfits.has(bug))
  const missed: PlantedBug[] = []
  const catchingSeeds = new Map<PlantedBug, number>()
  const work = async () => {
    for (let bug = waiting.shift(); bug !== undefined; bug = waiting.shift()) {
      const from = values.fresh ? Number(values.from) : (known[bug.name] ?? 1)
      try {
        const { text, isCaught, seed } = await check(bug, { from, seeds, isFresh: values.fresh })
        console.log(`${bug.name.padEnd(60)} ${text}`)
        if (!isCaught) missed.push(bug)
        if (seed !== undefined) catchingSeeds.set(bug, seed)
      } catch (error) {
        misfits.set(bug, messageOf(error))
        console.log(describeMisfit(bug, messageOf(error)))
      }
    }
  }
  const jobs = Number(values.jobs)
  await Promise.all(Array.from({ length: jobs }, work))
  for (const bug of await falselyCaught(catchingSeeds, { jobs })) {
    console.log(`${bug.name.padEnd(60)} MISSED: seed ${catchingSeeds.get(bug)} also fails without the bug`)
    catchingSeeds.delete(bug)
    missed.push(bug)
  }
  if (values.record)
    writeSeeds({ ...known, ...Object.fromEntries([...catchingSeeds].map(([{ name }, seed]) => [name, seed])) })
  console.log(`${chosen.length} planted bugs: ${missed.length} not caught, ${misfits.size} cannot be planted`)
  const failed = [...missed, ...misfits.keys()]
  for (const { name } of failed) console.log(`  ${name}`)
  return failed.length === 0 ? 0 : 1
}

interface CheckOptions {
  readonly from: number
  readonly seeds: number
  readonly isFresh: boolean
}

/** Rejects when the bug cannot be planted. */
async function check(bug: PlantedBug, { from, seeds, isFresh }: CheckOptions): Promise<Verdict> {
  const { directed } = bug
  // A directed test is faster than a history, and does not depend on a seed.
  if (directed === undefined || isFresh) {
    const { histories, report, otherFailure } = await hunt(bug, from, seeds)
    const count = `${histories} ${histories === 1 ? 'history' : 'histories'}`
    if (report !== null) {
      const { seed, violation } = report
      return { text: `${count.padStart(14)} (seed ${seed}): ${violation?.invariant}`, isCaught: true, seed }
    }
    const other = otherFailure === null ? '' : `. This failure does not count: ${otherFailure}`
    if (directed === undefined) return { text: `MISSED by ${count}${other}`, isCaught: false }
  }
  const why = await whyMissed(bug, directed)
  if (why === null) return { text: `caught by the directed test ${directed}`, isCaught: true }
  return { text: `MISSED by the directed test ${directed}, which ${why}`, isCaught: false }
}
