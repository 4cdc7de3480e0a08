// What a workflow keeps in the meta of its job. Clients and the store write these records, and the API draws the
// timeline from them. Each entry is named by a prefix and the name of the step, the wait or the message.
//
// A handler runs again from the top after each wait, and must then see the same outcomes in the same order. So every
// outcome has a number `n`, and a client hands outcomes to the handler in the order of these numbers.

export const prefixes = {
  /** Prefix for a step that has succeeded, or a sleep that has ended. */
  success: 'step:',
  /** A step that has failed finally. */
  failure: 'step!',
  /** The failed tries of a step that has tries left. */
  tries: 'step#',
  /** Prefix for the end of a wait for one message. */
  waitEnd: 'wait!',
  /**
   * Prefix for the end of a wait for any of several messages. Unlike after `waitEnd`, the job still accepts messages
   * with these names.
   */
  anyEnd: 'any!',
  /** Marks a saved step that no run needs to call, because a worker of release 0.12 or earlier has passed it by. */
  passed: 'pass!',
  /** Prefix for the count and hash of a step's child jobs, which the worker saves before it adds them. */
  childList: 'kids#',
  /** The children of a step have ended, and their outcomes are fixed. */
  childrenEnd: 'kids!',
  /** Name of the meta entry with the workflow version to which the job is bound. Nothing follows this prefix. */
  pin: 'path!',
  /** A message that was sent to the job. Unlike the other records, it stays when the job gets new data. */
  message: 'sent!',
} as const

/** Longest name of a step. With its prefix, it fits the 200 characters that the name of a meta entry may have. */
export const maxStepNameLength = 195
/** Most waits that one job can have open. */
export const maxWaits = 2000
/** Most messages that one wait can list. */
export const maxAwaitedMessages = 100
/** Longest text that says why a job is held. */
export const maxHoldReasonLength = 500

/** What a workflow can wait for. `backoff` is the pause between two tries of a step. */
export const waitKinds = ['sleep', 'message', 'backoff', 'children'] as const
export type WaitKind = (typeof waitKinds)[number]

/** The order and the times of a saved outcome. Both are missing in records of release 0.5. */
interface Numbered {
  readonly n?: number
  /** Unix times of the start and the end. */
  readonly ms?: readonly [startMs: number, endMs?: number]
}

interface OfStep extends Numbered {
  /**
   * Set if every later run of the same handler must call this step too. A run that leaves the step out shows that the
   * handler has changed. For steps in goroutines and threads, see go/sure_calls.go and _jobs/branches.py.
   */
  readonly sure?: true
  /**
   * Marks a step saved by the Go client of release 0.9 or later, whose `Together` waits for all branches before it
   * returns a failure. Jobs with unmarked steps may need the earlier behaviour: see go/earlier_together.go.
   */
  readonly joins?: true
}

export interface StepError {
  readonly name: string
  readonly message: string
  readonly code?: string | number
  readonly stack?: string
}

export interface Records {
  /** The record of a step that has succeeded, or of a sleep that has ended. Only a sleep has `until`. */
  readonly success: OfStep & { readonly attempts?: number; readonly result?: unknown; readonly until?: string }
  readonly failure: OfStep & { readonly attempts: number; readonly error: StepError }
  readonly tries: Omit<Records['failure'], 'n'>
  readonly waitEnd: Numbered & { readonly received: boolean }
  /**
   * The end of a wait for several messages. `message` names the message that came first, and is missing after a
   * timeout.
   */
  readonly anyEnd: Numbered & { readonly message?: string }
  readonly passed: object
  /**
   * The count and hash of a step's child jobs, saved before they are added, so that later runs notice a changed list.
   * `list` is a tag for the client's language, followed by the hash.
   */
  readonly childList: Omit<OfStep, 'n'> & { readonly count: number; readonly list: string }
  readonly childrenEnd: Numbered
  /**
   * The workflow version to which the job is bound. `waits` names the newest waits that every later run must call. They
   * are listed here because, unlike a step's record, a wait's record has no field `sure` to say so.
   */
  readonly pin: { readonly version: number; readonly waits?: readonly string[] }
  /**
   * A message that was sent to the job. The store may add fields that say whether the workflow has received the
   * message, or it was passed to the `onUnread` queue: see store/jobs/inbox.ts.
   */
  readonly message: { readonly sentMs: number; readonly value: unknown }
}

/**
 * Returns the workflow version in a job's pin record. Any client can write to the meta, so an invalid version counts as
 * 1.
 */
export function pinnedVersionOf(pin: unknown): number {
  const version: unknown = Object(pin).version
  return isWorkflowVersion(version) ? version : 1
}

export function isWorkflowVersion(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 1
}

/** Builds the record of a sleep that has ended. It includes `until`, as every stored record of a sleep does. */
export function sleepRecord(n: number, ms: readonly [startMs: number, endMs: number]): Records['success'] {
  return { n, ms, until: isoTextOf(ms[1]) }
}

/**
 * Results of sending a message to a job. `duplicate`: the job already has a message with this name. `late`: the wait
 * has timed out, or the job has ended.
 */
export const messageStatuses = ['accepted', 'duplicate', 'late'] as const
export type MessageStatus = (typeof messageStatuses)[number]

/** The queue that gets the unread messages of each queue without `onUnread`. */
export const unreadQueue = 'raft-sidecar.unread'

/**
 * The data of the job that is added for a message that its workflow never received. `queue`, `id` and `name` are those
 * of that workflow's job. The new job goes to the queue that `onUnread` names, or otherwise to `raft-sidecar.unread`.
 *
 * It is added in the write that ends the workflow. The message moves to that job, so a retry of the workflow does not
 * receive the message. A failed workflow keeps its messages for a retry. Deleting a failed or open workflow makes them
 * unread. If you delete its whole queue, they go to `raft-sidecar.unread`. A message that has ended a wait stays unread
 * until the workflow saves a step, or its handler returns, throws or waits again. So the message may be reported
 * although a cancelled handler had just got it. If the job has no saved version yet, the message counts as received if
 * the workflow is cancelled during its first run after the wait.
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
