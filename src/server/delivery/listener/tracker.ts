// Follows how far the listener is, and moves delivery there. Invariant: delivery passes a command only if the listener
// has acknowledged it, or has named a position at or after it.

import type { ListenerSource } from '../../node/ports.ts'
import type { Batch, Batches } from '../batches/batches.ts'
import type { NamedPosition } from '../http/answers.ts'
import { type FailedAttempt, failed, type Obstacle } from '../shared/obstacle.ts'
import { entryAt, mayHideGap, startAt } from './log-start.ts'
import { judgePosition } from './named-position.ts'
import type { Place } from './place.ts'
import { type ListenerStanding, type StandingEvent, transition } from './standing.ts'

export class Tracker {
  /** Commands through this index may be delivered. */
  commitIndex = 0
  readonly #place: Place
  readonly #batches: Batches
  readonly #obstacle: Obstacle
  #standing: ListenerStanding = { type: 'in-step' }
  /** The highest position from which a 409 has set delivery back. */
  #setBackFrom = 0

  constructor(place: Place, batches: Batches, obstacle: Obstacle) {
    this.#place = place
    this.#batches = batches
    this.#obstacle = obstacle
  }

  /** The position in the listener's last 409. Null once it has taken a command. */
  get named(): number | null {
    return 'position' in this.#standing ? this.#standing.position : null
  }

  /** Whether it is unclear how far the listener is. */
  get isAstray(): boolean {
    return this.#standing.type === 'astray' || this.#standing.type === 'rewinding'
  }

  /** Whether the listener has named position 0, and this node knows no earlier command. */
  get isEmptyInPlace(): boolean {
    return this.named === 0 && this.#place.now.position === 0
  }

  note(event: StandingEvent): void {
    this.#standing = transition(this.#standing, event)
  }

  /**
   * Moves delivery back to this node's saved commit index, if a crash has left delivery ahead of it. Otherwise another
   * log could replace the entries after that index unnoticed, and the listener would never get the replacements.
   */
  async returnToSavedCommit(source: ListenerSource): Promise<void> {
    const { index, position, renumberedAfter, renumberedThrough } = this.#place.now
    const recovered = source.beginning.index + renumberedThrough - renumberedAfter
    // Go back no further than index 1, which is never a command. Index 0 would mean that nothing was ever delivered,
    // and missed commands would then cause no warning.
    const known = Math.max(source.savedCommitIndex, recovered, 1)
    if (index <= known) return
    this.note({ type: 'rewinds' })
    const start = position <= known ? { index: known } : await startAt(source, known)
    const moved = { position, ...(start ?? { index: 1, position: 0 }) }
    const isUncertain = position > known && mayHideGap({ ...moved, index: source.firstIndex - 1 }, source)
    this.#place.move({ ...moved, ...(isUncertain && { missed: 1 }) })
    this.note({ type: 'agrees' })
  }

  /** Moves delivery past a batch that the listener has acknowledged, or that has no commands. */
  advance({ commands, lastIndex: index }: Batch): void {
    const last = commands.at(-1)
    // A listener whose position was refused earlier (`foreign`) can acknowledge commands only with a new database. So
    // forget which unacknowledged commands its old database may have had.
    const doubted = this.#place.now.foreign > 0 ? 0 : this.#place.now.doubted
    // A listener that has named its position during the gap saves that position, so it now has a database without one.
    const warning = this.#standing.type === 'astray' && this.#place.now.missed === 1 && { missedAtMs: 0 }
    this.#place.move({ index, ...(last && { position: last.index, missed: 0, foreign: 0, doubted, ...warning }) })
    this.#batches.advance(index)
    if (last !== undefined) this.note({ type: 'agrees' })
    if (!this.isAstray) this.#obstacle.overcome()
  }

  /**
   * Whether the listener is where this node expects it. `judgePosition` cannot decide that, because it would refuse a
   * command that has left the log.
   */
  async isExpected(source: ListenerSource, { position, timestampMs }: NamedPosition): Promise<boolean> {
    const { position: expected, foreign } = this.#place.now
    if (position !== expected || (foreign > 0 && foreign === position)) return false
    const entry = timestampMs === undefined ? null : await entryAt(source, position)
    return entry === null || entry.timestampMs === timestampMs
  }

  /** Ends a gap or a refusal, after a probe has found the listener in place. `hasPosition`: it answered with a 409. */
  settle(hasPosition: boolean): void {
    const { index, missed, foreign } = this.#place.now
    const isGapOpen = hasPosition && missed === 1 && this.isEmptyInPlace
    // A database from elsewhere has filled the gap, so the warning ends.
    const gap = missed === 1 && !isGapOpen && { missed: 0, ...(hasPosition && { missedAtMs: 0 }) }
    if (gap || foreign > 0) this.#place.move({ index, foreign: 0, ...(foreign > 0 && { doubted: 0 }), ...gap })
    this.note(isGapOpen ? { type: 'is-followed', direction: 'ahead' } : { type: 'agrees' })
  }

  /** Moves delivery to the position in a 409. Resolves with the failure if delivery cannot continue from there. */
  async follow(source: ListenerSource, named: NamedPosition): Promise<FailedAttempt | null> {
    const { position } = named
    this.note({ type: 'is-questioned' })
    const verdict = await judgePosition(named, { source, place: this.#place, commitIndex: () => this.commitIndex })
    if (verdict.type === 'failed') {
      // The listener's position has caused this failure, so the status must not blame a command.
      this.#batches.suspects.passed(Number.POSITIVE_INFINITY)
      this.#place.doubt(position)
      return verdict
    }
    const { index, position: before, missed } = this.#place.now
    if (position < before) this.#setBackFrom = Math.max(this.#setBackFrom, before)
    // With a shared database, other nodes may win every race. Then `ahead` is the only sign that it takes commands.
    const direction = position < before ? 'back' : position > this.#setBackFrom ? 'ahead' : 'again'
    this.note({ type: 'is-followed', direction })
    // Delivery also moves forward to a command that has left the log. Otherwise a later error could advise the operator
    // to use a position before the listener's.
    const start = verdict.type === 'in-log' ? verdict.start : { index: Math.max(index, position), position }
    const isInBatch = this.#batches.unacknowledged(position, () => false).at(-1)?.index === position
    if (verdict.type === 'in-log' || (position > index && !isInBatch)) this.#batches.clear()
    this.#batches.advance(verdict.type === 'in-log' ? start.index : position)
    // Delivery continues right after the listener's last command, so a database from elsewhere has filled any gap. Only
    // a listener at position 0 may lack commands that have left the log.
    const filled = { missed: 0, ...(missed === 1 && { missedAtMs: 0 }) }
    const gap = position > 0 ? filled : mayHideGap(start, source) && { missed: 1 }
    this.#place.move({ ...start, taken: position, foreign: 0, doubted: 0, ...gap })
    if (direction !== 'back') this.#obstacle.overcome()
    else if (this.#standing.type === 'named' && this.#standing.setBacks > 1)
      return failed('malformed', 'The listener keeps answering with an earlier position')
    return null
  }
}
