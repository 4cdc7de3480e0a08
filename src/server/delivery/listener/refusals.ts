// Explains why delivery cannot continue from a listener's position. Invariant: no advice copies a database that the
// cluster knows to be wrong, or sets a position back, which would apply commands twice.

import { explainMisfit, type Misfit, misfitOf, type Positions, repeatTheRestore } from '../../base/dump-advice.ts'
import type { KeptRange, ListenerSource } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import type { SavedPlace } from './place.ts'

interface Refusal {
  readonly source: ListenerSource
  readonly place: SavedPlace
  readonly commitIndex: number
  /** A harmless cause that the operator should rule out first, as sentences. */
  readonly check?: string | undefined
}

/** Explains a position that is not known to be a command of this cluster's history. */
export function whyRefused(position: number, { source, place, commitIndex, check }: Refusal): string {
  const { beginning } = source
  const state = `The listener is at ${position}`
  if (position > place.renumberedAfter && position <= place.renumberedThrough) {
    const moved = position - place.renumberedAfter + beginning.index
    return `${state}, and the recovery has given that command another index. Set its position to ${moved}`
  }
  const positions = restoredPositions(source)
  const copy = databaseToCopy(source)
  const isBeforeLog = !beginning.isEmpty && position <= beginning.index
  if (isBeforeLog && positions === null) {
    const age = 'is from before the restore or the recovery, or from another history'
    return `${state}. Its database ${age}. This node no longer has the commands of that time. ${replace(copy, 'a later dump')}`
  }
  const isOutsideLog = isBeforeLog || position > commitIndex
  const misfit: Misfit = positions !== null && isOutsideLog ? misfitOf(position, positions) : 'inside'
  const highest = `The highest position that fits is ${place.position}`
  const withoutRange = beginning.isEmpty ? `If this cluster is new, start with an empty database. ${highest}` : highest
  const otherwise = misfit === 'below' ? repeatTheRestore(position) : positions === null ? withoutRange : null
  const why = explainMisfit(misfit, { subject: 'database', positions, copy, otherwise })
  return check === undefined ? `${state}. ${why}` : `${state}. ${check}. Otherwise ${why.replace('Its', 'its')}`
}

/**
 * Explains a position at the end of a recovered log, which the listener has named without a timestamp. `entry` is the
 * kept command there. The advice names only databases that this node accepts. There may be none, so it ends with a way
 * that needs no other database.
 */
export function whyUnsure({ index, timestampMs }: Entry, kept: KeptRange, source: ListenerSource): string {
  const doubt = 'It may have another command under that index, which only a positionTimestamp can rule out'
  const ranges = surePositions(kept).map(({ first, last }) => (first === last ? last : `between ${first} and ${last}`))
  const dump = `a dump from this history whose position is ${[...ranges, `above ${kept.through}`].join(', or ')}`
  const copy = databaseToCopy(source)
  const order = copy === null ? '' : `. A copy must be above ${kept.through} too, so propose a command first if needed`
  const time = new Date(timestampMs).toISOString()
  const vouch = `If you are certain that its database is from this history, let it answer with the positionTimestamp ${time}`
  return `The listener is at ${index}. ${doubt}. ${replace(copy, dump)}${order}. ${vouch}`
}

/** The old cluster's positions from which a listener can continue without a timestamp. */
function surePositions({ from, after, through, sure }: KeptRange): readonly Positions[] {
  const ranges = sure
    .map(([first, last]) => ({ first: Math.max(first, after ?? from + 1), last: Math.min(last, through) }))
    .filter(({ first, last }) => first <= last)
  // The command at `after` is not kept, so the node accepts that position without a check.
  return after === null || ranges[0]?.first === after ? ranges : [{ first: after, last: after }, ...ranges]
}

/**
 * Explains a position whose next commands have left the log. `next` is the oldest position from which delivery can
 * continue. The advice gives up no command that is still in the log.
 */
export function whyGone(position: number, next: number, source: ListenerSource): string {
  const { commandBeforeLog, firstIndex } = source
  const isCertain = commandBeforeLog !== null && !source.isSkipped(commandBeforeLog)
  const gone = `the log ${isCertain ? 'no longer has the' : 'may no longer have all'} commands after that`
  const copy = databaseToCopy(source)
  const order = copy === null ? '' : '. Make that copy while this node runs, because an earlier copy may be too old'
  const advice = `${replace(copy, `a dump whose position is at least ${next}`)}${order}`
  const giveUp = `As a last resort, set its position to ${next} to accept the gap, and its timestamp to null`
  const byHand = `. Before that, apply command ${next} yourself, which \`raft-sidecar commands --no-follow\` prints`
  const isLeftOut = next >= firstIndex && !source.isSkipped(next)
  return `The listener is at ${position}, and ${gone}. ${advice}. ${giveUp}${isLeftOut ? byHand : ''}`
}

function replace(copy: string | null, dump: string): string {
  return `Stop the listener, keep its database aside, and load ${copy === null ? '' : `a copy of ${copy}, or `}${dump}`
}

/** Names another member's database that is not known to be wrong. Null when there is none. */
function databaseToCopy(source: ListenerSource): string | null {
  const { working, mayWork } = source.otherListeners()
  if (working !== null) return `the database of ${working}`
  return mayWork ? "a working instance's database" : null
}

/** The old cluster's positions from which this node can continue. Null without a restore, or after a compaction. */
function restoredPositions({ beginning, firstIndex, kept, unskippedBeforeLog }: ListenerSource): Positions | null {
  if (beginning.isEmpty) return null
  if (kept !== null) {
    const first = kept.after ?? kept.from + 1
    return { first, last: Math.max(first, kept.through) }
  }
  const isWhole = firstIndex === beginning.index + 1
  return isWhole && unskippedBeforeLog !== null ? { first: unskippedBeforeLog, last: unskippedBeforeLog } : null
}
