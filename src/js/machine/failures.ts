// Remembers what commands and timers have thrown, for their callers and for the node's status. Results must be equal on
// all nodes, so they omit error messages, which differ between releases of Node. Snapshots carry the names and codes of
// recent errors, so that a repeated call still learns the cause.

import { type FailedCommand, type Failures, type MachineReport, reportLimits } from '../../common/machine-report.ts'
import type { CommandMeta } from '../client/hooks.ts'
import { thrownText, timerError } from './log-commands.ts'
import type { SavedError } from './snapshots/format.ts'

/**
 * Number of command errors that are kept. A call that is repeated after its error was dropped still rejects, but
 * without that error as its cause.
 */
const maxKeptErrors = 10_000
const reportForMs = 24 * 60 * 60 * 1000

export interface Throw {
  readonly command: string
  readonly timer: string | null
  readonly error: unknown
}

/** A value with the time of the command that has caused it, so that a replay does not report old failures as new. */
interface Dated<Value> {
  readonly value: Value
  readonly atMs: number
}

/** The recent errors that the machine's commands and timers have thrown. */
export class FailureLog {
  readonly #report: (error: unknown) => void
  readonly #startedMs = Date.now()
  readonly #byIndex = new Map<number, { readonly error: unknown; readonly saved: SavedError }>()
  readonly #oldest = this.#byIndex.keys()
  #calls: readonly Dated<FailedCommand>[] = []
  #timers: Dated<Failures> | null = null

  constructor(report: (error: unknown) => void) {
    this.#report = report
  }

  /** Records an error that a command or a timer has thrown, and reports it if no caller will get its message. */
  note({ command, timer, error }: Throw, { index, timestampMs: atMs, key }: CommandMeta): void {
    const message = thrownText(error).slice(0, reportLimits.messageLength)
    const failed = { value: { index, command: command.slice(0, reportLimits.nameLength), message }, atMs }
    if (timer !== null) {
      this.#timers = addFailure(this.#timers, failed)
      this.#report(timerError(command, timer, error))
      return
    }
    this.#calls = [...this.#calls.slice(1 - reportLimits.failedCommands), failed]
    this.#keep({ index, atMs, error: nameAndCodeOf(error) }, error)
    // Report the error here if the command has no idempotency key. Its caller does not use this library, and gets only
    // the error's code.
    if (key === null && atMs >= this.#startedMs)
      this.#report(new Error(`The command ${command} at index ${index} has failed: ${message}`, { cause: error }))
  }

  /**
   * Returns the recent errors for a snapshot. Messages are left out, because they may quote data that an erasure must
   * remove from all snapshots.
   */
  save(): readonly SavedError[] {
    return Array.from(this.#byIndex.values(), ({ saved }) => saved).filter(
      (saved) => isRecent(saved) && Object.keys(saved.error).length > 0,
    )
  }

  /** Adds the errors from a snapshot, which have no messages. An error that is still in memory keeps its message. */
  restore(errors: readonly SavedError[]): void {
    for (const saved of errors) {
      const { name, code = name } = saved.error
      if (this.#byIndex.get(saved.index)?.saved.atMs !== saved.atMs)
        this.#keep(saved, Object.assign(new Error(`${code} (the message was not saved)`), saved.error))
    }
  }

  /** Stores the error under its command's index, and drops the oldest error beyond `maxKeptErrors`. */
  #keep(saved: SavedError, error: unknown): void {
    this.#byIndex.set(saved.index, { error, saved })
    if (this.#byIndex.size > maxKeptErrors) this.#byIndex.delete(this.#oldest.next().value as number)
  }

  /** Returns what the command at this log index has thrown, if that error is still kept. */
  thrownAt(index: number): { readonly error: unknown } | undefined {
    return this.#byIndex.get(index)
  }

  /** Returns the failures of the last 24 hours, for the node's status. */
  describe(): MachineReport {
    const failedCommands = this.#calls.filter(isRecent).map(({ value }) => value)
    return {
      ...(failedCommands.length > 0 && { failedCommands }),
      ...(this.#timers !== null && isRecent(this.#timers) && { failedTimers: this.#timers.value }),
    }
  }
}

/** Whether the failure is less than 24 hours old. */
function isRecent({ atMs }: { readonly atMs: number }): boolean {
  return Date.now() - atMs < reportForMs
}

function nameAndCodeOf(error: unknown): SavedError['error'] {
  const isShort = (text: unknown) => typeof text === 'string' && text.length <= reportLimits.nameLength
  try {
    const { name, code } = Object(error)
    return {
      ...(isShort(name) && name !== 'Error' && { name }),
      ...((isShort(code) || Number.isFinite(code)) && { code }),
    }
  } catch {
    // A getter that throws must not stop the instance.
    return {}
  }
}

/** Returns the failure count plus one, and the newest failure. After 24 hours without a failure, the count restarts. */
function addFailure(before: Dated<Failures> | null, { value: last, atMs }: Dated<FailedCommand>): Dated<Failures> {
  const count = before !== null && atMs - before.atMs < reportForMs ? before.value.count : 0
  return { value: { count: count + 1, last }, atMs }
}
