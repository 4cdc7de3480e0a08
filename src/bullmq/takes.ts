// How the jobs of one queue reach the workers of this process. The answer to a take names a job, and the job itself comes
// on the stream of the session, before or after that answer. Idle workers share one take that waits in the cluster.
//
// No job stays without a worker. One that no answer names goes to an idle worker, or back to its queue.

import { type Deferred, deferred } from '../client/calls/waiting.ts'
import { type Cancel, inBackgroundAfter } from '../client/clock.ts'
import { hasCode } from '../client/error.ts'
import type { Connection } from './connection.ts'
import type { Hold } from './holds.ts'
import { type ChangeResult, type Fields, lineOf } from './plan.ts'
import { patiently } from './sidecar-queue.ts'

/** A take that is sent and not yet answered. */
export interface Take {
  readonly change: Fields
  readonly session: string
}

/** Gets null when it should ask again. */
export type Idler = Pick<Deferred<Hold | null>, 'resolve' | 'reject'>

/** BullMQ ends its wait every few seconds, and begins the next one at once. That must not cost entries in the log. */
const lingerMs = 50

export class Takes {
  readonly #connection: Connection
  readonly #storeName: string
  /** In the order of sending, each with its number. */
  readonly #open = new Map<Take, number>()
  #sent = 0
  /** Jobs that no answer has named yet, each with the number of the last take that may still do so. */
  readonly #unnamed = new Map<Hold, number>()
  /** Jobs that an answer has named, and that have not arrived. */
  readonly #expected = new Map<string, Deferred<Hold | null> & { readonly token: number }>()
  readonly #idlers: Idler[] = []
  /** The session whose take waits in the cluster. */
  #waitingIn: string | null = null
  #adjusting: Promise<void> | null = null
  #stopLingering: Cancel | null = null

  constructor(connection: Connection, storeName: string) {
    this.#connection = connection
    this.#storeName = storeName
    connection.session.listen({
      cancelled: ({ queue, id, token }) => {
        if (queue === storeName && this.#expected.get(id)?.token === token) this.#giveUp(id)
      },
      synced: ({ jobs }) => {
        for (const [id, { token }] of this.#expected)
          if (!jobs.some((job) => job.queue === storeName && job.id === id && job.token === token)) this.#giveUp(id)
        this.#askAgain()
      },
      ended: () => {
        for (const id of this.#expected.keys()) this.#giveUp(id)
        this.#askAgain()
      },
    })
  }

  /** Whether the cluster would have started a job already, if there were one. */
  get isWaiting(): boolean {
    return this.#waitingIn !== null
  }

  /** Call `end` for each take, whatever becomes of it. */
  begin(session: string, fields?: Fields): Take {
    const take = { change: { takeJobs: this.#storeName, session, count: 1, ...fields }, session }
    this.#open.set(take, ++this.#sent)
    return take
  }

  /** The job that the take has started, if any. */
  end(take: Take, result?: ChangeResult): Hold | null | Promise<Hold | null> {
    const id = result?.ids?.[0]
    const hold = id === undefined ? null : this.#claim(take, id, result?.token ?? 0)
    this.#open.delete(take)
    if (this.#unnamed.size > 0) this.#placeUnnamed()
    return hold
  }

  /** Sends a take in a transaction of its own. */
  async take(session: string, fields?: Fields): Promise<readonly [Hold | null, ChangeResult | undefined]> {
    const take = this.begin(session, fields)
    let result: ChangeResult | undefined
    try {
      const line = lineOf({ changes: [take.change] })
      result = (await this.#connection.transactions.send(line, patiently, true)).results[0]
    } catch (error) {
      void this.end(take)
      if (hasCode(error, 'session-ended')) return [null, undefined]
      throw error
    }
    return [await this.end(take, result), result]
  }

  arrive(hold: Hold): void {
    const expected = this.#expected.get(hold.job.id)
    if (expected?.token === hold.job.token) {
      this.#expected.delete(hold.job.id)
      expected.resolve(hold)
      return
    }
    this.#unnamed.set(hold, this.#sent)
    this.#placeUnnamed()
  }

  addIdler(idler: Idler): void {
    this.#idlers.push(idler)
    this.#endLingering()
  }

  /** With `mayReturn`, the take stays in the cluster for a moment. Resolves when it is withdrawn, if no idler is left. */
  async removeIdler(idler: Idler | null, mayReturn: boolean): Promise<void> {
    const at = idler === null ? -1 : this.#idlers.indexOf(idler)
    if (at !== -1) this.#idlers.splice(at, 1)
    if (mayReturn) this.#stopLingering ??= inBackgroundAfter(lingerMs, () => this.#endLingering())
    else {
      this.#endLingering()
      await this.#adjusting
    }
  }

  /** For a job whose worker no longer wants it. */
  passOn(hold: Hold): void {
    if (hold.state !== 'arrived') return
    const idler = this.#idlers.shift()
    if (idler === undefined) void this.#connection.holds.giveBack(hold)
    else idler.resolve(hold)
  }

  #claim({ session }: Take, id: string, token: number): Hold | null | Promise<Hold | null> {
    for (const hold of this.#unnamed.keys()) {
      if (hold.job.id !== id || hold.job.token !== token) continue
      this.#unnamed.delete(hold)
      return hold.state === 'arrived' ? hold : null
    }
    if (session !== this.#connection.session.currentId) return null
    this.#giveUp(id)
    const expected = { ...deferred<Hold | null>(), token }
    this.#expected.set(id, expected)
    return expected.promise
  }

  #giveUp(id: string): void {
    this.#expected.get(id)?.resolve(null)
    this.#expected.delete(id)
  }

  #placeUnnamed(): void {
    const [oldest = Number.POSITIVE_INFINITY] = this.#open.values()
    for (const [hold, last] of this.#unnamed) {
      if (last >= oldest) break
      // Only the take that waits starts a job without naming it.
      this.#waitingIn = null
      if (this.#idlers.length === 0 && this.#stopLingering !== null) break
      this.#unnamed.delete(hold)
      this.passOn(hold)
      this.#adjust()
    }
  }

  #endLingering(): void {
    this.#stopLingering?.()
    this.#stopLingering = null
    this.#placeUnnamed()
    this.#adjust()
  }

  /** A sidecar that stops withdraws the takes of its sessions. */
  #askAgain(): void {
    if (this.#idlers.length > 0 || this.#waitingIn !== this.#connection.session.currentId) this.#waitingIn = null
    this.#adjust()
  }

  get #needsAdjusting(): boolean {
    if (this.#waitingIn !== null) return this.#idlers.length === 0 && this.#stopLingering === null
    return this.#idlers.length > 0 && this.#connection.session.currentId !== undefined
  }

  /** Makes the cluster have a waiting take exactly while a worker is idle. One such request is in progress at a time. */
  #adjust(): void {
    if (this.#adjusting !== null || !this.#needsAdjusting) return
    const withdrawn = this.#waitingIn
    const session = withdrawn ?? (this.#connection.session.currentId as string)
    this.#waitingIn = withdrawn === null ? session : null
    this.#adjusting = this.take(session, withdrawn === null ? { wait: true } : { count: 0 }).then(
      ([hold, result]) => {
        if (result?.ids?.length) this.#waitingIn = null
        if (hold !== null) this.passOn(hold)
        this.#adjusting = null
        this.#adjust()
        return this.#idlers.length === 0 ? (this.#adjusting ?? undefined) : undefined
      },
      (error) => {
        this.#waitingIn = null
        this.#adjusting = null
        for (const { reject } of this.#idlers.splice(0)) reject(error)
      },
    )
  }
}
