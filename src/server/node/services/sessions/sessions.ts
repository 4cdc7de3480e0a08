// The sessions whose streams this node holds. While there are any, the node asks the quorum every second whether they
// are still valid.
//
// A member asks a ReadIndex question at time t. When its store has applied the index in the answer, its open sessions
// are valid until t + 7.5 s on its own clock. Why no entry that it has not seen can end them before that:
//
// 1. An earlier leader's entry is committed before the index in the answer, or never.
// 2. The leader that answered had no such entry in progress, because it answers no question of the member then. It
//    appends one 10 s after it received the last question, which was after t (node/services/timekeeper.ts).
// 3. A later leader was elected after t, because a quorum confirmed the answer after t. It waits 10 s after its
//    election. A read lease would not show this without further trust in the clocks, so it is never used.
//
// With clocks that run up to 10 % wrong, 7.5 s last at most 8.4 s, and 10 s at least 9 s. The node keeps the same
// distance when it ends a session or a lock itself (local-session.ts). Only a fencing token protects against a clock
// that stops while its machine is suspended.
//
// The leader also ends sessions of a member's earlier processes. left-sessions.ts says why that is safe.

import type { TableResult } from '../../../store/apply-to-tables.ts'
import { encodeStoreCommand } from '../../../store/command.ts'
import type { SessionListener } from '../../contract.ts'
import type { Reads } from '../../reads/reads.ts'
import type { CoreWith } from '../../shared/core.ts'
import { type Duty, never } from '../../shared/duty.ts'
import type { Service } from '../../shared/service.ts'
import type { Relay } from '../../standby/relay.ts'
import type { Routing } from '../../writes/routing.ts'
import { freeAfterMs, LocalSession, validMs } from './local-session.ts'

type Uses = CoreWith<'beginning' | 'enqueue' | 'guard' | 'hurry' | 'raft' | 'schedule' | 'store', 'clock'>

const askEveryMs = 1000
/** A question may be this much earlier, and so shares the wake-up of a heartbeat. */
const earlyMs = 200
/** The shortest time between two checks of the sessions. */
const checkEveryMs = 100
/** With more sessions, regular checks cost less than the search for their first deadline after each turn. */
const maxSearched = 32

export class SessionService implements Duty, Service {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #reads: Reads
  readonly #routing: Routing
  readonly #relay: Relay
  readonly #local = new Map<string, LocalSession>()
  #askedMs = Number.NEGATIVE_INFINITY
  #checkedMs = Number.NEGATIVE_INFINITY
  /** When the last question was asked that a quorum has answered. */
  #confirmedMs = Number.NEGATIVE_INFINITY
  /** For how long the quorum has answered since the last confirmation, and up to which time that is counted. */
  #lag: { readonly totalMs: number; readonly countedMs: number }

  constructor(core: Uses, reads: Reads, routing: Routing, relay: Relay) {
    this.#core = core
    this.#reads = reads
    this.#routing = routing
    this.#relay = relay
    this.#lag = { totalMs: 0, countedMs: core.options.clock.monotonicMs() }
  }

  /** Whether a session waits for this node's store: here, or on a member that fetches the log from here. */
  get needsNotices(): boolean {
    if (this.#local.size > 0) return true
    for (const member of this.#core.store.sessions.members) if (this.#relay.serves(member)) return true
    return false
  }

  // These four are described in node/contract.ts.

  async open(session: string, label: string | null, timeoutMs: number): Promise<TableResult> {
    const { options, beginning } = this.#core
    const owner = { member: options.id, run: options.run.number, beginning: beginning.index }
    const payload = encodeStoreCommand({ op: 'open-session', session, label, ...owner })
    const { result } = await this.#routing.propose({ kind: 'store', payload }, 'applied', timeoutMs)
    return result as TableResult
  }

  attach(id: string, listener: SessionListener, mustPing: boolean): void {
    const nowMs = this.#core.options.clock.monotonicMs()
    const session = this.#localOf(id)
    session.attach(listener, mustPing)
    if (nowMs - this.#confirmedMs < 2 * askEveryMs) session.confirm(this.#confirmedMs)
    else this.#ask(nowMs)
    this.#core.schedule()
  }

  detach(id: string, listener: SessionListener): void {
    this.#local.get(id)?.detach(listener)
    this.#core.schedule()
  }

  ping(id: string, number: number): boolean {
    return this.#local.get(id)?.ping(number) ?? false
  }

  afterApply(): void {
    const { store, raft } = this.#core
    const others = new Set<string>()
    for (const notice of store.sessions.takeNotices()) {
      const local = this.#local.get(notice.session)
      const member = local === undefined ? store.sessions.get(notice.session)?.member : undefined
      if (member !== undefined) others.add(member)
      // The session is deleted, so its member is unknown. A tick tells all members of the commit.
      else if (local === undefined) this.#core.hurry()
      local?.notice(notice)
    }
    // Otherwise a job or a lock would wait for a relay's next batch, or for the next heartbeat.
    for (const to of others) {
      if (raft.role.name === 'leader') this.#core.enqueue({ type: 'announceCommit', to })
      this.#relay.hurry(to)
    }
  }

  storeReplaced(): void {
    for (const session of this.#local.values()) session.compareAll()
  }

  dueMs(nowMs: number): number {
    const nextCheckMs = this.#checkedMs + checkEveryMs
    if (this.#local.size > maxSearched || this.#lag.totalMs > askEveryMs) return nextCheckMs
    let dueMs = never
    for (const session of this.#local.values())
      dueMs = Math.min(dueMs, session.dueMs(nowMs), session.isAttached ? this.#askedMs + askEveryMs : never)
    return Math.max(dueMs, nextCheckMs)
  }

  tick(nowMs: number): void {
    if (nowMs - this.#checkedMs < checkEveryMs) return
    this.#checkedMs = nowMs
    const { store, options } = this.#core
    // Sessions of an earlier process end unless their clients return.
    for (const id of store.sessions.idsOf(options.id)) this.#localOf(id)
    let hasStreams = false
    for (const [id, session] of this.#local) {
      session.tick(nowMs)
      hasStreams ||= session.isAttached
      if (!session.isAttached && !session.isOpenHere) this.#local.delete(id)
    }
    if (hasStreams && nowMs - this.#askedMs > askEveryMs - earlyMs) this.#ask(nowMs)
    if (hasStreams) this.#endIfLagging(nowMs)
    else this.#resetLag(nowMs)
  }

  /**
   * The leader still hears a lagging node, and gives its sessions locks and jobs of which their clients learn nothing.
   * So the node ends these sessions itself. Each answer counts for a second at most, because a pause of the machine or
   * a time without a quorum is no lag.
   */
  #endIfLagging(nowMs: number): void {
    const { answeredMs } = this.#reads
    const { totalMs, countedMs } = this.#lag
    if (answeredMs <= countedMs) return
    this.#lag = { totalMs: totalMs + Math.min(answeredMs - countedMs, askEveryMs), countedMs: answeredMs }
    if (this.#lag.totalMs < freeAfterMs) return
    for (const session of this.#local.values()) if (session.isAttached) session.end(nowMs)
    this.#resetLag(nowMs)
  }

  #resetLag(nowMs: number): void {
    this.#lag = { totalMs: 0, countedMs: nowMs }
  }

  #localOf(id: string): LocalSession {
    return this.#local.getOrInsertComputed(id, () => new LocalSession(this.#core, this.#routing, id))
  }

  #ask(askedMs: number): void {
    this.#askedMs = askedMs
    this.#reads.barrier('store', validMs, 'read-index').then(
      () => this.#core.guard(() => this.#confirm(askedMs)),
      // The next question follows within a second.
      () => {},
    )
  }

  #confirm(askedMs: number): void {
    const nowMs = this.#core.options.clock.monotonicMs()
    this.#resetLag(nowMs)
    // Many streams that open together share one answer.
    if (askedMs - this.#confirmedMs < checkEveryMs && nowMs - askedMs < askEveryMs) return
    this.#confirmedMs = Math.max(this.#confirmedMs, askedMs)
    for (const session of this.#local.values()) session.confirm(this.#confirmedMs)
  }
}
