// Random handlers meet a deployment, a rollback, mixed workers and crashes. Each job has the effects of
// one path. `SEED=7 RUNS=20 SCENARIO=random npm test -- slow/languages/go.test` runs 20 seeds. A seed does not fix the
// timing.

import assert from 'node:assert/strict'
import { testSeed } from '../../../../../scripts/harness/test-seed.ts'
import { Random } from '../../../random.ts'
import type { Scenarios } from '../../scene.ts'
import { pathOf } from './programs.ts'
import { hasOverlapped, type Round, Site, type Team, type Trial, teams } from './site.ts'

const rounds: readonly Round[] = [
  { releases: [1, 1] },
  { releases: [2, 2] },
  { releases: [1, 1] },
  { releases: [1, 2], crashes: true },
  { releases: [2, 1], crashes: true },
]
/** Each round ends a wait of every job, and no program has as many in a row. */
const maxLastRounds = 30

export const deployments: Scenarios = {
  async 'random handlers keep to one path through deployments and crashes'(s) {
    const first = Number(process.env.SEED ?? testSeed)
    for (let seed = first; seed < first + Number(process.env.RUNS ?? 1); seed++) {
      s.t.diagnostic(`SEED=${seed}`)
      const site = new Site(s, `${s.name}-${seed}`, new Random(seed))
      try {
        for (const round of rounds) await site.run(round, { newJobs: 3 })
        for (let count = 0; count < maxLastRounds && !site.trials.every(({ isDone }) => isDone); count++)
          await site.run({ releases: [3] }, { newJobs: 0 })
        for (const team of teams) s.t.diagnostic(`${team}: ${JSON.stringify(check(team, site.trials))}`)
      } catch (cause) {
        throw new Error(`SEED=${seed}: ${(cause as Error).message}`, { cause })
      } finally {
        await site.close()
      }
    }
  },
}

function check(team: Team, all: readonly Trial[]): object {
  const trials = all.filter((trial) => trial.team === team)
  const count = (counts: (trial: Trial) => boolean) => trials.filter(counts).length
  const counts = {
    jobs: trials.length,
    crashedInStep: count(({ effects }) => effects.some(({ isInDoubt }) => isInDoubt)),
    givenBack: count(({ wasGivenBack }) => wasGivenBack),
    held: count(({ holds }) => holds.length > 0),
    overlapped: count(hasOverlapped),
  }
  for (const trial of trials) {
    const shown = JSON.stringify(trial)
    assert.ok(trial.isDone, `A job has not finished: ${shown}`)
    assert.ok(hasOnePath(trial), `A job has left its path: ${shown}`)
    for (const { isRepaired, mayBeLate, isOverlap } of trial.holds)
      assert.ok((team === 'forgetful' && !isRepaired) || mayBeLate || isOverlap, `A job was held needlessly: ${shown}`)
  }
  // The fixed order of the first round ensures this.
  if (team === 'forgetful') assert.ok(counts.held > 0, 'No job was held')
  return counts
}

function hasOnePath({ team, program, effects }: Trial): boolean {
  return [program.before, program.after].map(pathOf).some((path) => {
    const seen = new Set<string>()
    for (const [at, { name, isInDoubt }] of effects.entries()) {
      const mayRepeat = isInDoubt && effects.slice(at + 1).some((later) => later.name === name)
      const isInPlace = !seen.has(name) && path.get(name)?.every((earlier) => seen.has(earlier))
      // A work that is not saved leaves no trace, so other code with the same version cannot know of it.
      if (!isInPlace && !(isInDoubt && team === 'forgetful')) return false
      if (isInPlace && !mayRepeat) seen.add(name)
    }
    return seen.size === path.size
  })
}
