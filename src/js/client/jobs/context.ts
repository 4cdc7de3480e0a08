// What a handler of jobs gets.

import type { Job } from '../answers.ts'
import type { Duration, JobOptions, TransactionChange } from '../changes.ts'

/**
 * The type of a value after a round trip through JSON. For example, a Date has become a string, and a small bigint a
 * number.
 */
export type Saved<Value> = Value extends { toJSON(): infer Plain }
  ? Plain
  : Value extends bigint
    ? number | bigint
    : Value extends string | number | boolean
      ? Value
      : Value extends object
        ? { [Key in keyof Value]: Saved<Value[Key]> }
        : Value

export interface ChildJob extends Omit<JobOptions, 'id' | 'unique' | 'replace' | 'maxDelay'> {
  readonly queue: string
  readonly data?: unknown
}

export interface StepContext {
  /** The signal of the attempt. */
  readonly signal: AbortSignal
  /** Adds changes that take effect exactly once, when the step is saved. */
  readonly onFinish: (...changes: readonly TransactionChange[]) => void
}

/** With `attempts`, a step repeats its work without spending attempts of the job, and its failure is saved. */
export interface StepOptions {
  /**
   * How often the work runs before the step fails finally, including the first time. Between two attempts, the job
   * waits as in a sleep.
   */
  readonly attempts?: number
  /**
   * The pause after the first failed attempt. It doubles each time. `retryIn` of a JobError overrides it. Default: 1s.
   */
  readonly minBackoff?: Duration
  /** The longest pause between two attempts. Default: 1h. */
  readonly maxBackoff?: Duration
}

export interface WaitOptions {
  /** How long to wait for the message. The time is fixed when the wait begins. */
  readonly timeout: Duration
}

/** The message that ended a `waitForAny`. `Messages` has the type of the value for each name. */
export type ReceivedMessage<Messages> = {
  [Name in keyof Messages & string]: { readonly name: Name; readonly value: Messages[Name] }
}[keyof Messages & string]

export interface JobContext {
  /**
   * The `version` of the worker that began the job's first step or wait. It stays the same until the job starts over.
   * Write `if (version >= 2) await step(…)` for a step that version 2 has added.
   */
  readonly version: number
  /**
   * Whether an earlier run has saved this step or a failed attempt of it, or has begun this wait or these children. It
   * repairs a release that forgot to raise its version: `if (version >= 2 || saved('check-stock'))`.
   *
   * If that release has removed the step `audit`, and the very next step or wait is `ship`, run `audit` if `version < 2
   * && (saved('audit') || !saved('ship'))`.
   */
  readonly saved: (name: string) => boolean
  /**
   * Aborts when the job is cancelled, has timed out, goes to another worker, or begins to wait. The outcome of the
   * handler no longer counts then.
   */
  readonly signal: AbortSignal
  /**
   * Adds changes that take effect atomically with the job's result, and not at all if the attempt ends in another way.
   * Within the work of a step, the changes belong to that step.
   */
  readonly onFinish: (...changes: readonly TransactionChange[]) => void
  /**
   * Sets `progress` of the job. Call it as often as you like: the newest value is written twice a second.
   *
   * It is also written at the end. While a step or wait is in progress, the call does not wait for the write. A value
   * that cannot be saved goes to `onError`, and does not fail the job.
   */
  readonly progress: (value: unknown) => Promise<void>
  /**
   * Ends the attempt without spending it, and rejects. The job keeps its place in its group, and runs again later.
   *
   * A job can snooze indefinitely. If it should give up eventually, throw a JobError with `retryIn` instead.
   */
  readonly snooze: (duration: Duration) => Promise<never>
  /**
   * Runs the work and saves its result. Later runs of the handler get the saved result instead.
   *
   * A step fails finally when its own `attempts` are used up, or when its work throws a JobError with
   * `retryIn: 'never'`. That failure is saved, and every run gets a JobError with its `name`, `message` and `code`. If
   * this error ends the handler, the job fails at once.
   *
   * Any other error is not saved, and the next run repeats the work. If the handler catches such an error and begins a
   * new step or wait, the attempt fails. In the job's last attempt, the failure is saved instead. The handler then runs
   * again, takes its fallback, and has all its attempts again.
   *
   * The result must be JSON without a Map or a Set, and fit into MAX_COMMAND_BYTES. Otherwise the job fails at once,
   * and a retry counts as risky. All steps share the limits of the job's `meta`. A run ends only when all its steps
   * have returned, so put timeouts inside the work. The work cannot call `sleep`, `waitFor`, `waitForAny` or
   * `children`.
   */
  readonly step: <Value>(
    name: string,
    work: (context: StepContext) => Value,
    options?: StepOptions,
  ) => Promise<Saved<Awaited<Value>>>
  /**
   * Ends the attempt without spending it, and rejects. After the time, the handler runs again, and this resolves.
   *
   * A wait begins only when no step is running, and its time is fixed then. The job is `delayed`, and later joins its
   * group at the end. `update(id, { delay: 0 })` ends the earliest wait, but keeps the outcome of one that is over.
   *
   * A wait that you have not awaited can end the run while the handler awaits something outside a step, such as a
   * query. The job then sleeps until that wait is over, which `drain()` hides in a test. Put the query into a step.
   *
   * Promises that you derive from a wait reject too. The client keeps these errors from `unhandledRejection` until the
   * handler has returned, and for one more second after parallel calls. That does not work with
   * `--unhandled-rejections=strict`.
   */
  readonly sleep: (name: string, duration: Duration) => Promise<void>
  /**
   * Waits like `sleep` for the message with this name, which `send` of the queue delivers. A message that was sent
   * earlier counts too. Resolves with its value, with null if it has none, or with undefined after the timeout.
   *
   * Either the message or the timeout wins, for all runs. A message is late after the deadline, even if no worker has
   * run since. A job keeps its messages while it is failed, and after a retry or new data.
   */
  readonly waitFor: <Value = unknown>(name: string, options: WaitOptions) => Promise<Value | undefined>
  /**
   * Waits like `sleep` for the first of these messages. Resolves with its name and value, or with undefined after the
   * timeout. Later waits can still receive each of the messages. `timeout: 0` only looks for those that have come.
   *
   * To type the values, call `waitForAny<{ paid: number; cancel: null }>(…)`.
   *
   * The message that reached the cluster first wins, and the winner is saved. A message that comes after the timeout is
   * still accepted, and the next wait gets it. Like every wait, `timeout: 0` ends the current run.
   */
  readonly waitForAny: {
    <Name extends string>(
      name: string,
      messages: readonly Name[],
      options: WaitOptions,
    ): Promise<ReceivedMessage<Record<Name, unknown>> | undefined>
    <Messages extends object>(
      name: string,
      messages: readonly (keyof Messages & string)[],
      options: WaitOptions,
    ): Promise<ReceivedMessage<Messages> | undefined>
  }
  /**
   * Adds the jobs, and waits for them like `sleep`. Resolves with their results in this order, or rejects with
   * ChildrenError. Every run must give the same list, and gets the same outcome.
   *
   * The parent is held if a later run lists other queues, names or data, or changes their order. The order of keys does
   * not count. Under a worker with a higher `version`, a job keeps the children that it has, and gets their results.
   *
   * The outcome is fixed when the parent starts again, even if you retry or delete a child later. A retry of the
   * parent does not run failed children again if later steps rely on their failure, as a refund does.
   *
   * The parent is `blocked` while it waits only for children, and has no events. To show how many have ended, poll
   * `queue.get(id)`, and subtract `openChildren` from the total. To share workers fairly, give each child a `group`.
   *
   * The parent's failure cancels its unfinished children if the parent adds an `onFailure` job, or is itself a child. A
   * retry then continues those children with their saved steps.
   */
  readonly children: <Result = unknown>(name: string, jobs: readonly ChildJob[]) => Promise<Result[]>
  /**
   * Runs the functions in parallel, and ends only when all have ended, including their waits and children. Resolves
   * with their results in this order, or rejects with the error of the first one in this order that has failed.
   *
   * A failed branch does not stop the others, so a `catch` must check what has succeeded. Steps that the other branches
   * run afterwards do not prevent a retry of the job from running the failed step again.
   *
   * If a branch ends with an error of a step that is not saved, the attempt fails at once. A step in a `catch` begins
   * only after the job's last attempt. Within the work of a step, that work fails instead.
   *
   * An operator's retry of the job repeats the failed steps of all branches, unless a `catch` around `together` has
   * compensated for them.
   */
  readonly together: <Results extends unknown[]>(
    ...branches: { [At in keyof Results]: () => Results[At] }
  ) => Promise<{ [At in keyof Results]: Awaited<Results[At]> }>
}

/**
 * The function that runs a job. The job fails at once if the result is too large or is not JSON. It also does if
 * `onFinish` has a change that the cluster can never accept. Keep a large result elsewhere, and return a reference.
 */
export type JobHandler<Data = unknown, Result = unknown> = (
  job: Job<Data>,
  context: JobContext,
) => Result | Promise<Result>

/** A handler for each name. `Jobs` has the type of the data for each name. */
export type JobHandlers<Jobs, Result = unknown, Data = unknown> = {
  readonly [Name in keyof Jobs]: JobHandler<Jobs[Name] & Data, Result>
}

/**
 * A wrapper around each run of a handler. It must call `run`, which settles like the handler. When the job begins to
 * wait, `run` resolves with undefined. The outcome of the attempt is that of the handler, unless this function throws.
 */
export type Around<Data = unknown> = (job: Job<Data>, run: () => Promise<unknown>) => unknown
