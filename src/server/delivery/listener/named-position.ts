// Judges the position that a listener names in a 409. Invariant: a position known to come from another cluster's log
// stays refused. Otherwise this log would grow past that index, and the listener would miss the commands before it.

import type { ListenerSource } from '../../node/ports.ts'
import { isCommand } from '../../raft/entry.ts'
import type { NamedPosition } from '../http/answers.ts'
import { type FailedAttempt, failed } from '../shared/obstacle.ts'
import { entryAt, oldestStart, type Start, startAfter } from './log-start.ts'
import type { Place, SavedPlace } from './place.ts'
import { whyGone, whyRefused, whyUnsure } from './refusals.ts'

type Verdict =
  | { readonly type: 'in-log'; readonly start: Start }
  /** The position is accepted, although that command has left the log and this node has not recorded its delivery. */
  | { readonly type: 'before-log' }
  | FailedAttempt

/**
 * Decides whether delivery can continue from the position in a listener's 409. A refusal never advises an earlier
 * position, because the listener would then apply commands twice.
 */
export async function judgePosition(
  { position, timestampMs }: NamedPosition,
  { source, place, commitIndex }: { readonly source: ListenerSource; readonly place: Place; commitIndex(): number },
): Promise<Verdict> {
  const explain = (check?: string) =>
    whyRefused(position, { source, place: place.now, commitIndex: commitIndex(), check })
  const refuse = async (reason = explain()) => {
    await place.refuse(position)
    return failed('foreign', reason)
  }
  const wasRefused = position > 0 && position === place.now.foreign
  if (position > commitIndex() && !wasRefused) {
    const committed = await source.confirmCommitted().catch(() => null)
    if (committed === null) return unconfirmed(position)
    if (position > committed) return await refuse()
  }
  const entry = (position <= commitIndex() && (await entryAt(source, position))) || undefined
  if (timestampMs !== undefined && entry !== undefined && entry.timestampMs !== timestampMs) {
    const [named, logged] = [timestampMs, entry.timestampMs].map((ms) => new Date(ms).toISOString())
    const check = 'First check that it saves the timestamp with its zone and its milliseconds'
    return await refuse(explain(`Its positionTimestamp is ${named}, but that entry has ${logged}. ${check}`))
  }
  const { kept } = source
  if (kept && entry !== undefined && timestampMs === undefined && isUnsure(position, source) && place.takenIndex === 0)
    return await refuse(whyUnsure(entry, kept, source))
  if (wasRefused && (entry === undefined || !isCommand(entry))) return await refuse()
  // This position was refused before as one from another cluster's log. Accept it only with a timestamp that matches
  // this log's entry, which shows that the listener's database was replaced.
  if (wasRefused && entry !== undefined && timestampMs === undefined) {
    const logged = new Date(entry.timestampMs).toISOString()
    return await refuse(explain(`If you have set that position by hand, also set its positionTimestamp to ${logged}`))
  }
  const start = await startAfter(source, position, commitIndex())
  if (start === 'foreign') return await refuse()
  if (start === 'ahead') return unconfirmed(position)
  if (start !== 'gone') return { type: 'in-log', start }
  if (hasTaken(position, place.now, source)) return { type: 'before-log' }
  const oldest = (await oldestStart(source, commitIndex()))?.position ?? 0
  const next = oldest > position ? Math.min(oldest, place.now.position) : place.now.position
  return failed('unreadable', whyGone(position, next, source))
}

/**
 * Whether this index may mean a different command on another machine. That is true at the end of a log that `recover`
 * has kept, because those entries may never have been committed.
 */
export function isUnsure(position: number, { kept }: ListenerSource): boolean {
  return (
    kept !== null &&
    position <= kept.through &&
    !kept.sure.some(([first, last]) => first <= position && position <= last)
  )
}

/** Returns the failure for a listener whose position is beyond what this node knows to be committed. */
function unconfirmed(position: number): FailedAttempt {
  const unknown = 'this node does not know yet that the cluster has committed that much'
  return failed('ahead', `The listener is at ${position}, and ${unknown}`)
}

/**
 * Whether the listener may really have this position, although the node's saved progress does not show it. The node
 * forgets deliveries in a crash, and the cluster may skip a command whose answer was lost.
 */
function hasTaken(position: number, place: SavedPlace, source: ListenerSource): boolean {
  if (position <= place.index) return position > place.position && source.isSkipped(position)
  return place.index < source.firstIndex - 1
}
