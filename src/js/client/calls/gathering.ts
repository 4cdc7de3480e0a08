// Calls that are made while requests are in progress travel together in the next one. A call never waits for company:
// with a free place, it leaves at the end of the current turn of the event loop.

import { afterTurn, inBackgroundAfter, nowMs } from '../clock.ts'
import { type CallOptions, defaultTimeoutMs } from './caller.ts'
import { untilAborted } from './waiting.ts'

/** Makes the call in a request of its own. */
export type Alone = (options: CallOptions) => Promise<unknown>

export interface Call {
  /** The call as one line of a shared request. */
  readonly line: string
  /** The line belongs to a running job, so a full disk takes it. */
  readonly isOfAttempt: boolean
  readonly resolve: (answer: unknown) => void
  readonly reject: (error: unknown) => void
  readonly alone: Alone
  readonly signal: AbortSignal | undefined
  readonly deadlineMs: number
}

/**
 * Sends the calls in one request, and settles them. Resolves with those that had no effect, and must travel alone to
 * get their own answer.
 */
export type Together = (calls: readonly Call[], timeoutMs: number) => Promise<readonly Call[]>

/** Calls with the same time-out. */
interface Lane {
  readonly timeoutMs: number
  waiting: Call[]
  places: number
  isScheduled: boolean
}

/** With fewer, a call often waits for the round trip of another. More and smaller requests cost CPU time. */
const maxRequests = 8
/** A request that takes longer gives up its place, so that one call that hangs does not delay the others. */
const slowMs = 50
/** Limits for one request. */
const maxCalls = 1000
const maxLength = 256 * 1024
/** Further calls wait in the client, because the sidecar would refuse them. */
const maxCallsInProgress = 10_000

export class Gathering {
  readonly #together: Together
  readonly #lanes = new Map<number, Lane>()
  #inProgress = 0

  constructor(together: Together) {
    this.#together = together
  }

  add<Answer>(line: string, options: CallOptions | undefined, alone: Alone, isOfAttempt = false): Promise<Answer> {
    const signal = options?.signal
    if (options?.minIndex !== undefined || signal?.aborted || line.length > maxLength || line.includes('\n'))
      return alone({}) as Promise<Answer>
    const lane = this.#laneOf(options?.timeoutMs ?? defaultTimeoutMs)
    const deadlineMs = nowMs() + lane.timeoutMs
    const answer = new Promise((resolve, reject) =>
      lane.waiting.push({ line, isOfAttempt, resolve, reject, alone, signal, deadlineMs }),
    )
    this.#schedule(lane)
    return untilAborted(answer, signal) as Promise<Answer>
  }

  #laneOf(timeoutMs: number): Lane {
    let lane = this.#lanes.get(timeoutMs)
    if (lane === undefined) {
      lane = { timeoutMs, waiting: [], places: maxRequests, isScheduled: false }
      this.#lanes.set(timeoutMs, lane)
    }
    return lane
  }

  #schedule(lane: Lane): void {
    if (lane.isScheduled || lane.places === 0) return
    lane.isScheduled = true
    afterTurn(() => {
      lane.isScheduled = false
      while (lane.places > 0 && lane.waiting.length > 0) void this.#send(lane)
      if (lane.places === maxRequests) this.#lanes.delete(lane.timeoutMs)
    })
  }

  async #send(lane: Lane): Promise<void> {
    const calls = takeCalls(lane.waiting)
    const [first] = calls
    if (first === undefined) return
    let hasPlace = true
    const leave = () => {
      if (!hasPlace) return
      hasPlace = false
      lane.places++
      this.#schedule(lane)
    }
    lane.places--
    this.#inProgress += calls.length
    const leaveIfSlow = () => {
      if (this.#inProgress < maxCallsInProgress) leave()
      else cancel = inBackgroundAfter(slowMs, leaveIfSlow)
    }
    let cancel = inBackgroundAfter(slowMs, leaveIfSlow)
    try {
      const rest = calls.length === 1 ? calls : await this.#together(calls, leftMs(first))
      await Promise.all(rest.map((call) => call.alone({ timeoutMs: leftMs(call) }).then(call.resolve, call.reject)))
    } catch (error) {
      for (const { reject } of calls) reject(error)
    }
    cancel()
    this.#inProgress -= calls.length
    leave()
  }
}

/** Takes the oldest calls that fit into one request. */
function takeCalls(waiting: Call[]): readonly Call[] {
  let length = 0
  const end = waiting.findIndex(({ line }, at) => {
    length += line.length
    return at === maxCalls || length > maxLength
  })
  return waiting.splice(0, end === -1 ? waiting.length : end).filter(({ signal }) => !signal?.aborted)
}

export function leftMs({ deadlineMs }: Call): number {
  return Math.ceil(deadlineMs - nowMs())
}
