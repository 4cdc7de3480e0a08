// Counts which calls fail on this node, whatever the cause. So the status also shows a fault that no other problem
// describes. Each kind of call has its own tally, because many successful jobs must not hide that every command fails.

import { ProposalError, type ReadError } from '../../base/errors.ts'
import type { AppliedCommand, CallKind, FailingCalls, NewCommand } from '../contract.ts'
import type { Clock } from '../ports.ts'
import { FailureTally, type SavedTally } from './failure-tally.ts'

export type SavedTallies = Readonly<Record<string, SavedTally>>
type CallError = ProposalError | ReadError

/**
 * Timeouts shorter than this do not count as failures. It is slightly below the API's default, because a request spends
 * some time before it arrives here.
 */
const usualTimeoutMs = 4500

/**
 * The cause of each error code. `client` errors (4xx) never count as failures. `timeout` errors do not count if the
 * client shortened its timeout.
 */
const causes: Readonly<Record<CallError['code'], 'client' | 'timeout' | 'node'>> = {
  'too-many-proposals': 'client',
  'too-many-keys': 'client',
  'idempotency-key-reused': 'client',
  'command-skipped': 'client',
  'index-not-reached': 'client',
  'no-leader': 'timeout',
  'commit-timeout': 'timeout',
  'apply-pending': 'timeout',
  'read-timeout': 'timeout',
  'shutting-down': 'node',
  'not-a-member': 'node',
  'leadership-lost': 'node',
  'result-unknown': 'node',
  'storage-full': 'node',
  'set-aside': 'node',
  'upgrade-pending': 'node',
}

const noRoom = 'The store has no room for a write of this size. Delete data, or raise MAX_STORE_BYTES on every member'

/**
 * Whether the store refused this write for lack of room. That arrives as a result, not an error, and can happen before
 * the store counts as full.
 */
function lacksRoom(answer: unknown): boolean {
  const { result } = answer as Partial<AppliedCommand>
  if (typeof result !== 'object' || result === null) return false
  return 'transactions' in result ? result.transactions.every(isStoreFull) : isStoreFull(result)
}

/** Whether the store's result for a write is the error `store-full`. */
function isStoreFull(result: object): boolean {
  return 'code' in result && result.code === 'store-full'
}

/** Returns the tally in which a proposal counts: `writes` for the store, `commands` for the application. */
export function callOf({ kind }: NewCommand): CallKind {
  return kind === 'store' ? 'writes' : 'commands'
}

/** Counts the successes and failures of each kind of call on this node, so that the status shows what keeps failing. */
export class Symptoms {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #tallies: Readonly<Record<CallKind, FailureTally>> = {
    deliveries: new FailureTally(),
    commands: new FailureTally(),
    barriers: new FailureTally(),
    writes: new FailureTally(),
    reads: new FailureTally(),
  }

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** Counts the call's success or failure. Returns the same promise, so that the client's answer is not delayed. */
  watch<T>(kind: CallKind, timeoutMs: number, call: Promise<T>): Promise<T> {
    call.then(kind === 'writes' ? this.#written : this.#tallies[kind].succeeded, (error) =>
      this.failed(kind, error, timeoutMs),
    )
    return call
  }

  /** Counts the success or failure of each command in a batch. Returns the same promise. */
  watchBatch<Answers extends readonly (AppliedCommand | ProposalError)[]>(
    commands: readonly NewCommand[],
    timeoutMs: number,
    call: Promise<Answers>,
  ): Promise<Answers> {
    const count = (command: NewCommand, answer: unknown) => {
      if (answer instanceof ProposalError) this.failed(callOf(command), answer, timeoutMs)
      else if (command.kind === 'store') this.#written(answer)
      else this.#tallies.commands.succeeded()
    }
    call.then(
      (answers) => {
        for (let at = 0; at < commands.length; at++) count(commands[at] as NewCommand, answers[at])
      },
      (error) => {
        for (const command of commands) this.failed(callOf(command), error, timeoutMs)
      },
    )
    return call
  }

  readonly #written = (answer: unknown): void => {
    if (lacksRoom(answer)) this.#tallies.writes.failed(noRoom, this.#clock.monotonicMs())
    else this.#tallies.writes.succeeded()
  }

  /** Counts a failed call, unless the client caused the error or chose a short timeout. */
  failed(kind: CallKind, { code, message }: CallError, timeoutMs = usualTimeoutMs): void {
    if (causes[code] === 'client' || (causes[code] === 'timeout' && timeoutMs < usualTimeoutMs)) return
    this.#tallies[kind].failed(message, this.#clock.monotonicMs())
  }

  /** Counts a delivery of commands to the application or the listener. `error` is null if it succeeded. */
  delivered(error: string | null): void {
    if (error === null) this.#tallies.deliveries.succeeded()
    else this.#tallies.deliveries.failed(error, this.#clock.monotonicMs())
  }

  /** Clears the recorded failures of these kinds of call. Call this when their cause is known to have ended. */
  forget(kinds: readonly CallKind[]): void {
    for (const kind of kinds) this.#tallies[kind].forget()
  }

  /** Erases the saved error messages, because they may quote an answer of the application. */
  forgetErrors(): void {
    for (const tally of Object.values(this.#tallies)) tally.forgetError()
  }

  /** Whether most calls of this kind have been failing for ten seconds. */
  isFailing(kind: CallKind, nowMs: number): boolean {
    return this.#tallies[kind].lastingError(nowMs) !== null
  }

  /** Returns the last error of each kind of call that keeps failing. Null when there is no such kind. */
  describe(nowMs: number): FailingCalls | null {
    const errors = Object.entries(this.#tallies).map(([kind, tally]) => [kind, tally.lastingError(nowMs)] as const)
    const failing = errors.filter(([, error]) => error !== null)
    return failing.length === 0 ? null : Object.fromEntries(failing)
  }

  /** Returns the failure counts to keep across a restart. Null when there are no recent failures. */
  save(nowMs: number): SavedTallies | null {
    const counting = Object.entries(this.#tallies).flatMap(([kind, tally]) => {
      const saved = tally.save(nowMs)
      return saved === null ? [] : [[kind, saved] as const]
    })
    return counting.length === 0 ? null : Object.fromEntries(counting)
  }

  /** Loads the failure counts that an earlier process saved `ageMs` ago. */
  restore(tallies: SavedTallies, ageMs: number): void {
    const nowMs = this.#clock.monotonicMs()
    for (const [kind, tally] of Object.entries(this.#tallies)) {
      const saved = tallies[kind]
      if (saved !== undefined) tally.restore(saved, nowMs - ageMs, nowMs)
    }
  }
}
