// What a workflow keeps in the meta of its job. Clients and the store write these records, and the API draws the
// timeline from them. Each entry is named by a prefix and the name of the step, the wait or the message.
//
// A handler runs again from the top after each wait, and must then see the same past. So every outcome has a number
// `n`, and a client hands outcomes to the handler in the order of these numbers.

export const prefixes = {
  /** A step that has succeeded, or a sleep that has ended. Release 0.5 takes every such entry for a success. */
  success: 'step:',
  /** A step that has failed finally. */
  failure: 'step!',
  /** The failed tries of a step that has tries left. */
  tries: 'step#',
  /** A wait for a message that has ended. */
  waitEnd: 'wait!',
  /** A wait for any of several messages that has ended. Unlike `waitEnd`, it closes no message. */
  anyEnd: 'any!',
  /** A later run has passed by the saved step with this name. */
  passed: 'pass!',
  /** The list of children that a step has announced. */
  childList: 'kids#',
  /** The children of a step have ended, and their outcomes are fixed. */
  childrenEnd: 'kids!',
  /** The version of the job. This one entry has an empty name. */
  pin: 'path!',
  /** A message. Unlike the other records, it survives new data. */
  message: 'sent!',
} as const

/** The name of an entry has at most 200 characters. */
export const maxStepNameLength = 195
/** The open waits of one job. */
export const maxWaits = 2000
/** The messages that one wait lists. */
export const maxAwaitedMessages = 100
/** The text that says why a job is held. */
export const maxHoldReasonLength = 500

/** `backoff` is the pause between two tries of a step. */
export const waitKinds = ['sleep', 'message', 'backoff', 'children'] as const
export type WaitKind = (typeof waitKinds)[number]

/** Release 0.5 wrote neither numbers nor times. */
interface Numbered {
  readonly n?: number
  /** Unix times of the start and the end. */
  readonly ms?: readonly [startMs: number, endMs?: number]
}

interface OfStep extends Numbered {
  /**
   * Every later run of the same code calls this step. So a run that does not has changed its path. Go and Python have
   * weaker marks of their own for goroutines and threads: see go/sure_calls.go, and _jobs/branches.py.
   */
  readonly sure?: true
  /** Go's client of release 0.9 or later has written the record. See go/earlier_together.go. */
  readonly joins?: true
}

export interface StepError {
  readonly name: string
  readonly message: string
  readonly code?: string | number
  readonly stack?: string
}

export interface Records {
  /** Only a sleep has `until`. */
  readonly success: OfStep & { readonly attempts?: number; readonly result?: unknown; readonly until?: string }
  readonly failure: OfStep & { readonly attempts: number; readonly error: StepError }
  readonly tries: Omit<Records['failure'], 'n'>
  readonly waitEnd: Numbered & { readonly received: boolean }
  /** `message` is the name of the winner. It is missing after a timeout. */
  readonly anyEnd: Numbered & { readonly message?: string }
  readonly passed: object
  /** `list` is a hash after the tag of the client's language. */
  readonly childList: Omit<OfStep, 'n'> & { readonly count: number; readonly list: string }
  readonly childrenEnd: Numbered
  /** `waits` names the newest waits that every later run calls, because the store's records have no mark `sure`. */
  readonly pin: { readonly version: number; readonly waits?: readonly string[] }
  /** store/jobs/inbox.ts describes two marks that the store may add. */
  readonly message: { readonly sentMs: number; readonly value: unknown }
}

/** Any client can write to the meta, so a pin without a valid version counts as version 1. */
export function pinnedVersionOf(pin: unknown): number {
  const version: unknown = Object(pin).version
  return isWorkflowVersion(version) ? version : 1
}

export function isWorkflowVersion(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 1
}

/** Release 0.5 reads the end of a sleep from `until`. */
export function sleepRecord(n: number, ms: readonly [startMs: number, endMs: number]): Records['success'] {
  return { n, ms, until: isoTextOf(ms[1]) }
}

/** `duplicate`: an earlier message has the name. `late`: the wait has timed out, or the job has ended. */
export const messageStatuses = ['accepted', 'duplicate', 'late'] as const
export type MessageStatus = (typeof messageStatuses)[number]

/**
 * The data of a job that `onUnread` has added. `queue`, `id` and `name` are those of the job that got the message.
 *
 * That job is added in the write that ends the workflow. The message moves to it, so a retry of the workflow does not
 * receive the message. A failed job keeps its messages for a retry. Deleting a failed or open job makes them unread,
 * but deleting its whole queue does not. A message that has ended a wait stays unread until the job saves a step, or
 * its handler returns, throws or waits again. So it may be reported although a cancelled handler had just got it.
 * Without a `version`, it counts as received if the job is cancelled during its first run after the wait.
 *
 * An `onUnread` that leads back to its own queue is refused, also if it does so through `onFailure`.
 */
export interface UnreadMessage<Value = unknown> {
  readonly queue: string
  readonly id: string
  readonly name: string | null
  /** The name of the message. */
  readonly message: string
  readonly sentAt: string
  readonly value: Value
}

export function isoTextOf(unixMs: number): string {
  return new Date(unixMs).toISOString()
}
