// Equal barriers of one turn of the event loop share a request. That is linearizable, because the request begins after
// all of its calls. No barrier waits for an earlier request, which may hang, or wait for the listener that calls it.

import type { BarrierResponse } from './answers.ts'
import type { Caller, CallOptions } from './calls/caller.ts'
import { refuseUnknown } from './calls/refuse-unknown.ts'
import { requestOf, retried } from './calls/request.ts'
import { untilAborted, untilAllAborted } from './calls/waiting.ts'
import { afterMicrotasks, afterTurn } from './clock.ts'

export interface BarrierOptions extends CallOptions {
  /** `lease` needs no round trip, if the node allows it. */
  readonly mode?: 'read-index' | 'lease'
  /**
   * `applied` does not wait for this node's listener. Use it inside the listener and its health check. `delivered` is
   * the default on a node with a listener.
   */
  readonly wait?: 'delivered' | 'applied'
}

interface SharedRequest {
  /** The signal of each call. */
  readonly signals: (AbortSignal | undefined)[]
  readonly answer: Promise<BarrierResponse>
}

const places = { ...retried, mode: '?mode', wait: '?wait' } as const

export class Barriers {
  readonly #caller: Caller
  /** The requests that have not begun, by their options. */
  readonly #unsent = new Map<string, SharedRequest>()
  #inProgress = 0

  constructor(caller: Caller) {
    this.#caller = caller
  }

  async wait(given: BarrierOptions | undefined): Promise<BarrierResponse> {
    const options = refuseUnknown('barrier', given, places)
    const { wait, mode, timeoutMs, minIndex, signal } = options
    signal?.throwIfAborted()
    const kind = `${wait} ${mode} ${timeoutMs} ${minIndex}`
    const { signals, answer } = this.#unsent.get(kind) ?? this.#prepare(kind, { ...options })
    signals.push(signal)
    return { ...(await untilAborted(answer, signal)) }
  }

  #prepare(kind: string, options: BarrierOptions): SharedRequest {
    const signals: SharedRequest['signals'] = []
    // Only a busy client waits for the calls that other I/O of this turn causes, so a lone barrier loses no time.
    const answer = new Promise<void>(this.#inProgress === 0 ? afterMicrotasks : afterTurn).then(() => {
      this.#unsent.delete(kind)
      return untilAllAborted(signals, (signal) => this.#send(options, signal))
    })
    const shared = { signals, answer }
    this.#unsent.set(kind, shared)
    return shared
  }

  async #send({ signal: _, ...options }: BarrierOptions, signal: AbortSignal | undefined): Promise<BarrierResponse> {
    const { first, ofListener } = this.#caller.nodes
    // With a shared listener, any node may answer, so that node must wait for the listener.
    const given = ofListener === undefined ? { ...options, wait: options.wait ?? 'delivered' } : options
    const request = requestOf('barrier', 'GET /v1/barrier', given, places)
    const node = given.wait === 'delivered' ? ofListener : first
    this.#inProgress++
    try {
      return await this.#caller.callRequest({ ...request, node }, { ...options, ...(signal && { signal }) })
    } finally {
      this.#inProgress--
    }
  }
}
