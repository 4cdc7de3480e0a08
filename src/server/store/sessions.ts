// The sessions that the log has opened and not yet ended. Only entries end them: node/services/sessions/sessions.ts and
// node/services/timekeeper.ts watch the clocks.

import { Ordered } from '../../common/ordered.ts'
import { isIndex } from '../json/json.ts'
import { name } from './commands/fields.ts'
import { object, oneOf, optional, orNull, type ValueOf } from './shape.ts'

export const Session = object({
  /** A secret: it resumes the session. */
  id: name,
  /** Index of the entry that opened it. Listings show this number instead of the id. */
  number: isIndex,
  /** The node that holds its stream. */
  member: name,
  /** The last start of that node which has continued the session. What earlier ones decided no longer counts. */
  run: isIndex,
  /** Where the log of its cluster began. A restored or recovered cluster does not continue the session. */
  beginning: isIndex,
  label: orNull(name),
  /** An ended session stays until all that it held is free. `closed`: it ended in an orderly way. */
  state: oneOf('open', 'closed', 'lost'),
  /** Its client or its node has not been heard for some seconds, or it belongs to an earlier cluster. */
  isSilent: optional(oneOf(true)),
  /** It is lost because its process has certainly ended. Only from `since.jobLocks` on. */
  isDead: optional(oneOf(true)),
})
export type Session = ValueOf<typeof Session>

/** Something of a session has changed. The node that holds its stream looks up the new state. */
export type Notice =
  | { readonly about: 'session'; readonly session: string }
  | { readonly about: 'claim'; readonly session: string; readonly lock: string; readonly id: string }
  | { readonly about: 'job'; readonly session: string; readonly queue: string; readonly id: string }

export class Sessions {
  readonly #byId = new Map<string, Session>()
  /** Ids of the open sessions. No set is empty. */
  readonly #byMember = new Map<string, Set<string>>()
  readonly #ended = new Ordered<Session>((a, b) => a.number - b.number)
  /** Number of running suspects of each session that has any, over all queues. See `isSuspect`. */
  readonly #suspects = new Map<string, number>()
  #notices: Notice[] = []

  /** Number of open sessions. */
  get size(): number {
    return this.#byId.size - this.#ended.size
  }

  /** The oldest ended session that may still hold something. */
  get firstEnded(): Session | undefined {
    return this.#ended.first
  }

  /** The members that have open sessions. */
  get members(): Iterable<string> {
    return this.#byMember.keys()
  }

  get(id: string): Session | undefined {
    return this.#byId.get(id)
  }

  isOpen(id: string): boolean {
    return this.#byId.get(id)?.state === 'open'
  }

  /** Whether it is lost, and its process may still run. */
  isOutOfReach(id: string): boolean {
    const session = this.#byId.get(id)
    return session?.state === 'lost' && !session.isDead
  }

  isSilent(id: string): boolean {
    return this.#byId.get(id)?.isSilent === true
  }

  setSilent(id: string, isSilent: boolean): void {
    const session = this.#byId.get(id)
    if (session?.state !== 'open') return
    const { isSilent: _, ...heard } = session
    this.#byId.set(id, isSilent ? { ...heard, isSilent } : heard)
  }

  runsSuspect(id: string): boolean {
    return this.#suspects.has(id)
  }

  countSuspect(id: string, change: 1 | -1): void {
    const count = (this.#suspects.get(id) ?? 0) + change
    if (count === 0) this.#suspects.delete(id)
    else this.#suspects.set(id, count)
  }

  idsOf(member: string): readonly string[] {
    return [...(this.#byMember.get(member) ?? [])]
  }

  /** Oldest first. */
  all(): readonly Session[] {
    return [...this.#byId.values()]
  }

  add(session: Session): void {
    const { id, member, state } = session
    this.#byId.set(id, session)
    if (state === 'open') this.#byMember.set(member, (this.#byMember.get(member) ?? new Set<string>()).add(id))
    else this.#ended.add(session)
  }

  resume(id: string, run: number): void {
    const session = this.#byId.get(id)
    if (session?.state !== 'open' || run <= session.run) return
    this.#byId.set(id, { ...session, run })
    this.notify({ about: 'session', session: id })
  }

  /** Whether a later start of its node has continued the session. */
  isOutdated({ session, run }: { readonly session: string; readonly run?: number | undefined }): boolean {
    return run !== undefined && run < (this.#byId.get(session)?.run ?? 0)
  }

  /** Returns whether the session was open. */
  end(id: string, state: 'closed' | 'lost', isDead = false): boolean {
    const session = this.#byId.get(id)
    if (session?.state !== 'open') return false
    const ids = this.#byMember.get(session.member)
    ids?.delete(id)
    if (ids?.size === 0) this.#byMember.delete(session.member)
    this.add({ ...session, state, ...(isDead && { isDead }) })
    this.notify({ about: 'session', session: id })
    return true
  }

  /** The ended session holds nothing any more. */
  forget(session: Session): void {
    this.#ended.remove(session)
    this.#byId.delete(session.id)
  }

  notify(notice: Notice): void {
    this.#notices.push(notice)
  }

  /** The notices since the last call. They are not part of the replicated state. */
  takeNotices(): readonly Notice[] {
    const notices = this.#notices
    this.#notices = []
    return notices
  }
}
