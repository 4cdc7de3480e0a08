// What a handler of jobs gets.

import type { Job } from '../answers.ts'
import type { Duration, JobOptions, TransactionChange } from '../changes.ts'

/** A value after its way through JSON. For example, a Date has become a string. */
export type Saved<Value> = Value extends { toJSON(): infer Plain }
  ? Plain
  : Value extends string | number | boolean | bigint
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

export interface JobContext {
  /**
   * Aborts when the job is cancelled, has timed out, goes to another worker, or begins to wait. The outcome of the
   * handler no longer counts then.
   */
  readonly signal: AbortSignal
  /**
   * Adds changes that take effect in one step with the result, and not at all if the attempt ends in another way.
   * Within the work of a step, they belong to that step.
   */
  readonly onFinish: (...changes: readonly TransactionChange[]) => void
  /** Sets `progress` of the job. Call it as often as you like: the newest value is written twice a second. */
  readonly progress: (value: unknown) => Promise<void>
  /** Ends the attempt without spending it, and rejects. The job keeps its place in its group, and runs again later. */
  readonly snooze: (duration: Duration) => Promise<never>
  /** Runs the work and saves its result. Later attempts get the saved result instead. */
  readonly step: <Value>(name: string, work: (context: StepContext) => Value) => Promise<Saved<Awaited<Value>>>
  /** Ends the attempt without spending it, and rejects. After the time, the handler runs again, and this resolves. */
  readonly sleep: (name: string, duration: Duration) => Promise<void>
  /**
   * Adds the jobs, and waits for them like `sleep`. Resolves with their results in this order, or rejects with
   * ChildrenError.
   */
  readonly children: <Result = unknown>(name: string, jobs: readonly ChildJob[]) => Promise<Result[]>
}

export type JobHandler<Data = unknown, Result = unknown> = (
  job: Job<Data>,
  context: JobContext,
) => Result | Promise<Result>

/** A handler for each name. `Jobs` has the type of the data for each name. */
export type JobHandlers<Jobs, Result = unknown, Data = unknown> = {
  readonly [Name in keyof Jobs]: JobHandler<Jobs[Name] & Data, Result>
}

/**
 * Must call `run`, which settles like the handler. When the job begins to wait, `run` resolves with undefined. The
 * outcome of the attempt is that of the handler, unless this function throws.
 */
export type Around<Data = unknown> = (job: Job<Data>, run: () => Promise<unknown>) => unknown
