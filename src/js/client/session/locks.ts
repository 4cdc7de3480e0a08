// Work under a lock. Each attempt has a claim of its own, which is released only after the work has stopped.

import { readDurationMs } from '../../../common/duration.ts'
import type { SessionEvents } from '../../../server/api/sessions/session-stream.ts'
import { refuseUnknown } from '../calls/refuse-unknown.ts'
import { type Deferred, deferred, within } from '../calls/waiting.ts'
import type { Duration } from '../changes.ts'
import { closedError, ownError, type SidecarError } from '../error.ts'
import type { Session } from './session.ts'

export interface HeldLock {
  /** Aborts when the lock is lost, before another process can get it. Stop the work then. */
  readonly signal: AbortSignal
  /** Grows with every holder. */
  readonly fencingToken: number
}

export interface LockOptions {
  /**
   * How long to wait for the lock. After that, the call rejects with `lock-held`, which names the holder. `0` does not
   * wait. A node that does not answer can add up to 14 s. By default, the call waits indefinitely.
   */
  readonly wait?: Duration
  /** Ends the wait with the reason of the signal. If the work has begun, its own signal aborts. */
  readonly signal?: AbortSignal
  /**
   * Whether work that has lost its lock waits in line and runs again. With `false`, the call rejects with `lock-lost`
   * instead. Default: true.
   */
  readonly again?: boolean
}

interface Claim {
  readonly lock: string
  readonly id: string
  readonly waits: boolean
  /** Resolves when the work may start, or when the claim is lost. */
  readonly decided: Deferred<true>
  readonly abort: AbortController
  /** `granted`: the claim holds the lock, but the session is not confirmed at the moment. */
  state: 'waiting' | 'granted' | 'held'
  fencingToken: number
  loss: SidecarError | null
}

type Work<Result> = (held: HeldLock) => Result | Promise<Result>

/** Time for the answer to a claim that does not wait in line. */
const answerTimeoutMs = 10_000
/** A release that takes longer continues in the background. */
const releasePatienceMs = 2000

const reasons = {
  unconfirmed: 'the cluster did not confirm the session in time',
  revoked: 'it was revoked',
  'session-ended': 'the session has ended',
  freed: 'the cluster has freed it',
}

export class SessionLocks {
  readonly #session: Session
  readonly #report: (error: unknown) => void
  readonly #claims = new Map<string, Claim>()
  #lastId = 0
  #closed: Deferred<void> | null = null

  constructor(session: Session, report: (error: unknown) => void) {
    this.#session = session
    this.#report = report
    session.listen({
      synced: ({ locks }) => {
        const kept = new Set(locks.map(({ claim }) => claim))
        for (const claim of this.#claims.values()) {
          if (kept.has(claim.id)) continue
          if (claim.state === 'waiting') this.#join(claim)
          else lose(claim, 'freed')
        }
      },
      held: (event) => {
        const claim = this.#wanted(event)
        if (claim?.state !== 'waiting') return
        claim.state = 'granted'
        claim.fencingToken = event.fencingToken
        if (session.isValid) start(claim)
      },
      lost: (event) => lose(this.#wanted(event), event.reason),
      released: ({ claim }) => lose(this.#claims.get(claim), 'freed'),
      valid: () => this.#each(['granted'], start),
      expired: () => this.#each(['held'], (claim) => lose(claim, 'unconfirmed')),
      ended: () => this.#each(['granted', 'held'], (claim) => lose(claim, 'session-ended')),
      refused: (error) => this.#each(['waiting'], ({ decided }) => decided.reject(error)),
    })
  }

  async run<Result>(lock: string, work: Work<Result>, options?: LockOptions): Promise<Result> {
    const { wait, signal, again = true } = refuseUnknown('lock', options, { wait: true, signal: true, again: true })
    if (typeof work !== 'function') throw new TypeError('Cannot call lock without work: give a function after the name')
    const waitMs = waitMsOf(wait)
    // An invalid name must throw here, and not in the background.
    lockPath(lock)
    this.#session.enter()
    try {
      // After the wait, one more claim asks without waiting. Its refusal names the holder.
      for (let isLast = waitMs === 0; ;) {
        signal?.throwIfAborted()
        const claim = this.#claim(lock, !isLast)
        try {
          const isDecided = await within(claim.decided.promise, isLast ? answerTimeoutMs : waitMs, signal)
          if (!isDecided && isLast) throw this.#session.problem
          isLast = !isDecided || waitMs === 0
          if (!isDecided || claim.abort.signal.aborted || signal?.aborted) continue
          const result = await workUnder(claim, work, signal)
          if (claim.loss === null) return result as Result
          if (!again) throw claim.loss
          this.#report(claim.loss)
        } finally {
          await this.#leave(claim)
        }
      }
    } finally {
      this.#session.leave()
    }
  }

  /** Resolves when no work runs under a lock any more. */
  async close(): Promise<void> {
    this.#closed ??= deferred()
    for (const { decided, abort } of this.#claims.values()) {
      decided.reject(closedError())
      abort.abort(closedError())
    }
    if (this.#claims.size > 0) await this.#closed.promise
  }

  #claim(lock: string, waits: boolean): Claim {
    if (this.#closed !== null) throw closedError()
    const fixed = { lock, id: String(++this.#lastId), waits, decided: deferred<true>(), abort: new AbortController() }
    const claim: Claim = { ...fixed, state: 'waiting', fencingToken: 0, loss: null }
    this.#claims.set(claim.id, claim)
    this.#join(claim)
    return claim
  }

  #join({ lock, id, waits, decided }: Claim): void {
    this.#session
      .request('POST', lockPath(lock), waits ? { claim: id } : { claim: id, wait: '0s' })
      // The release may have overtaken this request.
      .then(() => this.#wanted({ lock, claim: id }))
      .catch((error) => {
        if (this.#claims.get(id)?.state === 'waiting') this.#claims.delete(id)
        decided.reject(error)
      })
  }

  async #leave({ lock, id }: Claim): Promise<void> {
    const wasInLine = this.#claims.delete(id)
    if (this.#claims.size === 0) this.#closed?.resolve()
    if (wasInLine) await within(this.#release(lock, id), releasePatienceMs)
  }

  /** Releases the claim if this client has given it up. */
  #wanted({ lock, claim }: Pick<SessionEvents['held'], 'lock' | 'claim'>): Claim | undefined {
    const wanted = this.#claims.get(claim)
    if (wanted === undefined) void this.#release(lock, claim)
    return wanted
  }

  async #release(lock: string, claim: string): Promise<void> {
    await this.#session.request('DELETE', lockPath(lock), { claim }).catch(this.#report)
  }

  #each(states: readonly Claim['state'][], act: (claim: Claim) => void): void {
    for (const claim of this.#claims.values()) if (states.includes(claim.state)) act(claim)
  }
}

function start(claim: Claim): void {
  claim.state = 'held'
  claim.decided.resolve(true)
}

function lose(claim: Claim | undefined, reason: keyof typeof reasons): void {
  if (claim === undefined) return
  claim.loss ??= ownError('lock-lost', `The lock ${JSON.stringify(claim.lock)} is lost, because ${reasons[reason]}`)
  claim.abort.abort(claim.loss)
  claim.decided.resolve(true)
}

async function workUnder(claim: Claim, work: Work<unknown>, signal: AbortSignal | undefined): Promise<unknown> {
  const follow = () => claim.abort.abort(signal?.reason)
  signal?.addEventListener('abort', follow)
  try {
    return await work({ signal: claim.abort.signal, fencingToken: claim.fencingToken })
  } catch (error) {
    // Work usually stops by throwing.
    if (claim.loss === null) throw error
    return undefined
  } finally {
    signal?.removeEventListener('abort', follow)
  }
}

export function lockPath(lock: string): string {
  return `/v1/locks/${encodeURIComponent(lock)}`
}

function waitMsOf(wait: Duration = Number.POSITIVE_INFINITY): number {
  const waitMs = typeof wait === 'number' ? wait : readDurationMs(String(wait))
  if (waitMs >= 0) return waitMs
  throw new TypeError(`Cannot wait "${wait}" for a lock: give a number of milliseconds, or a text such as 30s`)
}
