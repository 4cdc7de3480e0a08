// A lock is a line of claims in the order of the log. The first claim holds it, and its fencing token is the index of
// the entry that made it the first.

import { compareTexts, Ordered } from '../../common/ordered.ts'
import { isIndex } from '../json/json.ts'
import { name, unixMs } from './commands/fields.ts'
import type { Now } from './entry-context.ts'
import type { Sessions } from './sessions.ts'
import { object, oneOf, type ValueOf } from './shape.ts'

export const Claim = object({
  lock: name,
  session: name,
  /** Chosen by the client, because two tasks of one process may want the same lock. */
  id: name,
  /** Index of the entry that put it in line. */
  index: isIndex,
  /** `revoked`: the token no longer counts, but the next claim waits until the holder has heard that. */
  state: oneOf('waiting', 'held', 'revoked'),
  /** 0 while it waits. */
  token: isIndex,
  /** When it began to wait, or got the lock. */
  sinceMs: unixMs,
})
export type Claim = ValueOf<typeof Claim>

export type ClaimName = Pick<Claim, 'session' | 'lock' | 'id'>

export class Locks {
  readonly #sessions: Sessions
  readonly #lines = new Ordered<Claim, Pick<Claim, 'lock' | 'index'>>(
    (a, b) => compareTexts(a.lock, b.lock) || a.index - b.index,
  )
  readonly #bySession = new Ordered<Claim, ClaimName>(compareNames)
  #heldCount = 0

  constructor(sessions: Sessions) {
    this.#sessions = sessions
  }

  /** Number of claims. */
  get size(): number {
    return this.#lines.size
  }

  get heldCount(): number {
    return this.#heldCount
  }

  holderOf(lock: string): Claim | undefined {
    const first = this.#lines.firstFrom({ lock, index: 0 })
    return first?.lock === lock ? first : undefined
  }

  isHeldWith(lock: string, token: number): boolean {
    const holder = this.holderOf(lock)
    return holder?.state === 'held' && holder.token === token && this.#sessions.isOpen(holder.session)
  }

  find(wanted: ClaimName): Claim | undefined {
    const claim = this.#bySession.firstFrom(wanted)
    return claim !== undefined && compareNames(claim, wanted) === 0 ? claim : undefined
  }

  *of(session: string): Generator<Claim, void, undefined> {
    for (const claim of this.#bySession.from({ session, lock: '', id: '' })) {
      if (claim.session !== session) return
      yield claim
    }
  }

  /** The lines of this lock and of all later ones, in the order of the names. */
  from(lock: string): Iterable<Claim> {
    return this.#lines.from({ lock, index: 0 })
  }

  all(): readonly Claim[] {
    return this.#lines.all()
  }

  copy(): Iterable<Claim> {
    return this.#lines.copy()
  }

  /** Puts a new claim in line. */
  join({ lock, session, id }: ClaimName, now: Now): void {
    this.add({ lock, session, id, index: now.index, state: 'waiting', token: 0, sinceMs: now.timestampMs })
    this.#grant(lock, now)
  }

  leave(claim: Claim, now: Now): void {
    this.#remove(claim)
    this.#grant(claim.lock, now)
  }

  revoke(holder: Claim): void {
    this.#remove(holder)
    this.add({ ...holder, state: 'revoked' })
  }

  /** Adds a claim as it is, also from a snapshot. */
  add(claim: Claim): void {
    this.#lines.add(claim)
    this.#bySession.add(claim)
    if (claim.state !== 'waiting') this.#heldCount++
  }

  #remove(claim: Claim): void {
    const { session, lock, id, state } = claim
    this.#lines.remove(claim)
    this.#bySession.remove(claim)
    if (state !== 'waiting') this.#heldCount--
    this.#sessions.notify({ about: 'claim', session, lock, id })
  }

  #grant(lock: string, now: Now): void {
    for (let next = this.holderOf(lock); next?.state === 'waiting'; next = this.holderOf(lock)) {
      this.#remove(next)
      if (this.#sessions.isOpen(next.session))
        this.add({ ...next, state: 'held', token: now.index, sinceMs: now.timestampMs })
    }
  }
}

function compareNames(a: ClaimName, b: ClaimName): number {
  return compareTexts(a.session, b.session) || compareTexts(a.lock, b.lock) || compareTexts(a.id, b.id)
}
