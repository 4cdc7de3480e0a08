// Judges the position that a listener names in a 409. Invariant: a position of another history is never accepted once
// it has been recognised. Otherwise the log would grow past it, and the listener would miss the commands before it.

import type { ListenerSource } from '../../node/ports.ts'
import type { NamedPosition } from '../answers.ts'
import { type FailedAttempt, failed } from '../obstacle.ts'
import { type Start, startAfter } from './log-start.ts'
import type { Place, SavedPlace } from './place.ts'

export type Verdict =
  | { readonly type: 'in-log'; readonly start: Start }
  /** The listener has a command that this node does not count as delivered, and that has left the log. */
  | { readonly type: 'before-log' }
  | FailedAttempt

const copy = "Keep its database aside, and copy another instance's database to it"

/** The advice never moves a position back, because the listener would then apply commands twice. */
export async function judgePosition(
  { position, timestampMs }: NamedPosition,
  { source, place, commitIndex }: { readonly source: ListenerSource; readonly place: Place; commitIndex(): number },
): Promise<Verdict> {
  const refuse = async (evidence = '') => {
    await place.refuse(position)
    return failed('foreign', `${whyForeign(position, place.now, source)}${evidence}`)
  }
  const wasRefused = position > 0 && position === place.now.foreign
  if (position > commitIndex() && !wasRefused) {
    const committed = await source.confirmCommitted().catch(() => null)
    if (committed === null) return unconfirmed(position)
    if (position > committed) return await refuse()
  }
  const isComparable = timestampMs !== undefined && position >= source.firstIndex && position <= commitIndex()
  const [entry] = isComparable ? await source.read(position, position, 0) : []
  if (isComparable && entry !== undefined && entry.timestampMs !== timestampMs) {
    const [named, logged] = [timestampMs, entry.timestampMs].map((ms) => new Date(ms).toISOString())
    const check = 'First check that it saves the timestamp with its zone and its milliseconds'
    return await refuse(`. Its positionTimestamp is ${named}, but that entry has ${logged}. ${check}`)
  }
  // The right timestamp shows that the listener has got another database, which happens to be at the same index.
  if (wasRefused && entry === undefined) return await refuse()
  const start = await startAfter(source, position, commitIndex())
  if (start === 'foreign') return await refuse()
  if (start === 'ahead') return unconfirmed(position)
  if (start !== 'gone') return { type: 'in-log', start }
  if (hasTaken(position, place.now, source)) return { type: 'before-log' }
  const giveUp = `If no instance works, set its position to ${place.now.position} to accept the gap`
  const gone = `The listener is at ${position}, and the log no longer has the commands after that`
  return failed('unreadable', `${gone}. ${copy}. ${giveUp}`)
}

function unconfirmed(position: number): FailedAttempt {
  const unknown = 'this node does not know yet that the cluster has committed that much'
  return failed('ahead', `The listener is at ${position}, and ${unknown}`)
}

/** The node forgets deliveries in a crash, and the cluster may skip a command whose answer was lost. */
function hasTaken(position: number, place: SavedPlace, source: ListenerSource): boolean {
  if (position <= place.index) return position > place.position && source.isSkipped(position)
  return place.index < source.firstIndex - 1
}

function whyForeign(position: number, place: SavedPlace, { beginning }: ListenerSource): string {
  const state = `The listener is at ${position}`
  if (position > place.renumberedAfter && position <= place.renumberedThrough) {
    const moved = position - place.renumberedAfter + beginning.index
    return `${state}, and the recovery has given that command another index. Set its position to ${moved}`
  }
  const history = 'belongs to another cluster, or to this one before it was restored or a disk went back'
  const manual = 'If no instance works, see "After a restore or a recovery" in docs/webhooks/listeners.md'
  return `${state}, which ${history}. ${copy}. ${manual}`
}
