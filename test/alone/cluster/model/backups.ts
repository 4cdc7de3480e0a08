// The files of `--backup` in the model. A number names one file, by its position in `world.copies`. `copies` is the
// directory with all of those, and `production` one that a cluster on other machines fills. `bucket` has both.

import { basename } from 'node:path'
import type { RestoreSource, TrialOutcome } from '../../../../src/cli/cluster/plan/plan.ts'
import { timeOfFounding } from '../../../../src/cli/cluster/plan/survey.ts'
import type { Log } from './machine.ts'
import type { World } from './world.ts'

export function filesIn(world: World, backup: string): readonly Log[] {
  if (backup === 'production') return world.production
  if (backup === 'bucket') return [...world.production, ...world.copies]
  return basename(backup) === 'copies' ? world.copies : world.copies.slice(Number(backup), Number(backup) + 1)
}

export function digestOf(world: World, backup: string): string {
  return String(filesIn(world, backup).map(({ last }) => last.index))
}

/** What src/cli/cluster/backup.ts finds on the operator's computer. A file's name is its position in the directory. */
export function chooseHere(world: World, { backup, until }: RestoreSource): TrialOutcome {
  const all = filesIn(world, String(backup))
  const index = Number(until ?? Number.POSITIVE_INFINITY)
  const counted = all.filter(({ after }) => after <= index)
  const chosen = counted.sort((a, b) => a.last.index - b.last.index).at(-1)
  const hasWrittenOn = ({ after, timestamp }: Log) =>
    chosen && after < chosen.after && timestamp > timeOfFounding(chosen)
  if (until === undefined && counted.some(hasWrittenOn)) return { refusal: 'The directory holds rival histories.' }
  if (chosen === undefined) return { refusal: 'No machine can restore from these files.' }
  const sent = { files: [String(all.indexOf(chosen))], known: all.map(({ last }) => last).at(-1) ?? chosen.last }
  if (until !== undefined && index > chosen.last.index) return { ...sent, refusal: 'The files end earlier.' }
  return { ...sent, ...foundIn(until === undefined ? chosen : cutAt(chosen, index)) }
}

export function foundIn({ last, timestamp, after }: Log) {
  const summary = { keeps: `Keeps ${last.index}.`, loses: 'Loses the rest.', listeners: null, notUsed: [] }
  return { last, timestamp, summary: { ...summary, details: ['A detail.'] }, begins: after }
}

export function cutAt(log: Log, index: number): Log {
  return { ...log, last: { ...log.last, index }, writes: log.writes.filter((each) => each <= index) }
}
