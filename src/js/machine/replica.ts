// Applies the commands of the log to one copy of a machine. It does no I/O and reads no clock, so equal commands give
// equal results and equal snapshots. `apply` throws only when this release cannot do what the log demands.

import { crc32 } from 'node:zlib'
import { largestOf } from '../../common/lists.ts'
import type { MachineUsage } from '../../common/machine-limits.ts'
import { unroundedJson } from '../client/exact-json.ts'
import { type AtomicState, DraftedState, type TryResult } from './atomic-state.ts'
import { type Contents, freeEmptyOutboxes, newContents } from './contents.ts'
import { admitState } from './drafts/review.ts'
import { type AddedJobObserver, Effects } from './effects.ts'
import type { DraftOwner, LateUseObserver } from './late-use.ts'
import {
  atomicMark,
  commandNamesOf,
  type Declaration,
  isLogCommand,
  type LogCommand,
  type LogResult,
} from './log-commands.ts'
import { OverdueTimers } from './overdue-timers.ts'
import type { Rules, RunCommand } from './rules.ts'
import {
  readContents,
  type SavedError,
  type StateSize,
  stateBytesIn,
  writeContents,
  writeForDigest,
} from './snapshots/format.ts'
import { Recorder } from './snapshots/recorder.ts'
import { readState } from './snapshots/state-reader.ts'
import type { Timer } from './timers.ts'
import { refuseUnknownRules, upgrade } from './upgrades.ts'
import { refuseNonJson } from './values.ts'

export interface Observer extends AddedJobObserver, LateUseObserver {
  /** A command has returned or thrown. `timer` is the name of the timer that ran it, or null for a call. */
  ran(command: string, timer: string | null, thrown: { readonly error: unknown } | null): void
}

/** A fragment of a LogResult's JSON in which a comma precedes each field, such as `,"value":1`. */
type Fields = string

interface Call {
  readonly name: string
  readonly args: unknown
  readonly timer: Timer | null
}

/** Returns the field `error` of a result, as a fragment of JSON. */
function failure(code: NonNullable<LogResult['error']>): Fields {
  return `,"error":"${code}"`
}

/** One copy of the user's state machine, to which the log's commands are applied. */
export class Replica {
  readonly recorder = new Recorder()
  readonly #rules: Rules
  readonly #observer: Observer
  readonly #makeAtomic: (state: object) => AtomicState
  /** The machine's state, timers and pending jobs. Null until the log's command `begin` is applied. */
  #contents: Contents | null = null
  /** Null unless the log has declared that commands are atomic. */
  #atomic: AtomicState | null = null
  /** Set when a command was applied in part. Such a state must not be read, and must not reach a snapshot. */
  #damage: unknown = null
  /** Hash of the side effects, such as timers and added jobs, of the log command that is being applied. */
  #effects = 0
  #size: StateSize = { stateBytes: 0, entries: 0 }

  constructor(rules: Rules, observer: Observer, makeAtomic = (state: object): AtomicState => new DraftedState(state)) {
    this.#rules = rules
    this.#observer = observer
    this.#makeAtomic = makeAtomic
  }

  get isDamaged(): boolean {
    return this.#damage !== null
  }

  /** The machine's state, timers and pending jobs, or null before `begin`. Throws if a command was applied in part. */
  get contents(): Readonly<Contents> | null {
    if (this.#damage !== null) throw this.#damage
    return this.#contents
  }

  /** The size of the state, and of the largest outbox. An outbox holds added jobs until they reach their queue. */
  get usage(): MachineUsage {
    const outboxes = [...(this.#contents?.outboxes.values() ?? [])]
    return {
      queues: outboxes.length,
      outboxJobs: largestOf(
        outboxes.map(({ jobs }) => jobs.length),
        0,
      ),
      outboxBytes: largestOf(
        outboxes.map(({ sizeBytes }) => sizeBytes),
        0,
      ),
      ...this.#size,
    }
  }

  /** Returns a LogResult as JSON. `versionInForce` is the application version of the cluster. */
  apply(command: unknown, nowMs: number, versionInForce: number): string {
    const fields = this.#apply(isLogCommand(command) ? command : null, nowMs, versionInForce)
    return `{${(this.#atomic === null ? fields : `${fields},"hash":${this.#atomic.hash}`).slice(1)}}`
  }

  /** Yields a snapshot of the current state in pieces. Commands may be applied between the pieces. */
  write(errors: readonly SavedError[] = []): Generator<string> {
    const onSize = (size: StateSize) => {
      this.#size = size
    }
    return writeContents(this.contents, this.recorder, { errors, onSize })
  }

  /** Like `write`, for the text that the digest hashes. */
  writeForDigest(): Generator<string> {
    return writeForDigest(this.contents, this.recorder)
  }

  /** Replaces the state with the snapshot. Changes nothing when it throws. */
  restore(snapshot: Buffer): void {
    const contents = readContents(snapshot)
    if (contents !== null) refuseUnknownRules(this.#rules, { version: contents.version, names: [...contents.names] })
    this.#adopt(contents)
    this.#damage = null
    this.#size = { stateBytes: contents === null ? 0 : stateBytesIn(snapshot), entries: 0 }
  }

  /** Replaces the machine's state, timers and pending jobs. With atomic commands, it wraps the state for rollback. */
  #adopt(contents: Contents | null): void {
    if (!contents?.isAtomic) this.#atomic = null
    else if (this.#atomic?.state !== contents.state) this.#atomic = this.#makeAtomic(contents.state)
    this.#contents = contents
  }

  /** Runs the timers that are due, and then the command. Returns the result's fields. Null is an invalid command. */
  #apply(command: LogCommand | null, nowMs: number, versionInForce: number): Fields {
    const contents = this.contents
    if (contents === null) return command?.machine === 'begin' ? this.#begin(command) : failure('unknown-command')
    // Throw if this release lacks the command. Nothing has changed yet, so `raft-sidecar skip` can still leave it out.
    if (command !== null && command.machine === undefined) this.#find(contents, command.call)
    this.#effects = 0
    try {
      const { timers } = contents
      const timer = timers.nextDueMs <= nowMs ? this.#runTimers(contents, timers.due(nowMs), nowMs) : ''
      const fields = command === null ? failure('invalid-command') : this.#run(contents, command, nowMs, versionInForce)
      return this.#effects === 0 ? fields : `${fields},"effects":${this.#effects}${timer}`
    } catch (error) {
      this.#damage = error
      throw error
    }
  }

  /** Applies the command `begin`, which sets the machine's first state, version and command names. */
  #begin(command: Declaration & { readonly state: string }): Fields {
    const isAtomic = command.names.includes(atomicMark)
    let state: object
    try {
      state = readState(command.state)
      if (isAtomic) state = admitState(state, 'Cannot begin')
    } catch {
      return failure('invalid-command')
    }
    refuseUnknownRules(this.#rules, command)
    this.#adopt(newContents({ version: command.version, names: commandNamesOf(command), isAtomic, draws: 0 }, state))
    return ''
  }

  /** Applies one log command: a call of the user's command, or an internal one such as `upgrade`. */
  #run(contents: Contents, command: LogCommand, nowMs: number, versionInForce: number): Fields {
    switch (command.machine) {
      case undefined: {
        const call = { name: command.call, args: command.args, timer: null }
        return this.#call(contents, call, new Effects(this.#rules, contents, nowMs))
      }
      case 'upgrade':
        if (command.version <= contents.version) return ''
        // Refuse a version above the one in force, because some instances may not know it.
        if (command.version > versionInForce) return failure('invalid-command')
        this.recorder.finish()
        this.#effects = upgrade(
          { rules: this.#rules, contents, declared: command, nowMs },
          this.#effects,
          this.#observer,
        )
        this.#adopt(contents)
        return ''
      case 'moving': {
        const outbox = contents.outboxes.get(command.queue)
        if (outbox !== undefined) outbox.movingId = command.id
        return ''
      }
      case 'moved': {
        const outbox = contents.outboxes.get(command.queue)
        if (outbox?.movingId !== command.id || command.mark.count < outbox.start.count) return ''
        if (!outbox.emptyTo(command.mark)) return failure('mark-differs')
        this.#runTimers(contents, contents.timers.waitingFor(command.queue), nowMs)
        return ''
      }
      case 'free-outboxes':
        freeEmptyOutboxes(contents)
        return ''
      case 'begin':
      case 'tick':
        return ''
      default:
        return command satisfies never
    }
  }

  /** Runs the commands of these timers. Returns the result's field `timer`, which names the first timer. */
  #runTimers(contents: Contents, timers: Iterable<Timer>, nowMs: number): Fields {
    const overdue = contents.isAtomic ? new OverdueTimers() : null
    let first: string | undefined
    for (const timer of timers) {
      const { name, command, args } = timer
      overdue?.runs(timer)
      const effects = new Effects(this.#rules, contents, nowMs, overdue)
      const fields = this.#call(
        contents,
        { name: command, args: args === '' ? undefined : unroundedJson.parse(args), timer },
        effects,
      )
      contents.timers.finish(timer)
      this.#effects = crc32(`${name}\n${fields.slice(1)}\n`, this.#effects)
      first ??= name
    }
    return `,"timer":${JSON.stringify(first)}`
  }

  /** Runs the user's command with this name, and commits its timers and jobs if the command returns. */
  #call(contents: Contents, { name, args, timer }: Call, effects: Effects): Fields {
    const run = this.#find(contents, name)
    if (run === null) {
      if (timer !== null)
        this.#observer.ran(name, timer.name, { error: new Error(`version ${contents.version} has no such command`) })
      return failure('unknown-command')
    }
    const owner = { command: name, observer: this.#observer }
    const attempt = this.#attempt(contents, owner, (state) => {
      const returned = effects.during((context) => run.call(this.#rules.self, state, args, context), owner)
      refuseNonJson(returned, 'return its result', 'result')
      // Serialize the result now, because it may be a part of the state, which the next command changes.
      return unroundedJson.stringify(returned)
    })
    if ('error' in attempt) {
      if (contents.isAtomic && timer !== null && effects.fullQueue !== null)
        contents.timers.postpone(timer, effects.fullQueue)
      else this.#observer.ran(name, timer?.name ?? null, attempt)
      return failure('command-failed')
    }
    this.#effects = effects.commit(this.#effects, this.#observer)
    this.#observer.ran(name, timer?.name ?? null, null)
    return attempt.result === undefined ? '' : `,"value":${attempt.result}`
  }

  /** Runs `command` on the state, and returns its result or error. An error rolls back an atomic state. */
  #attempt<Result>(contents: Contents, owner: DraftOwner, command: (state: object) => Result): TryResult<Result> {
    if (this.#atomic === null) {
      this.recorder.finish()
      try {
        return { result: command(contents.state) }
      } catch (error) {
        return { error }
      }
    }
    const { draws } = contents
    const attempt = this.#atomic.run(command, owner, this.recorder)
    if ('error' in attempt) contents.draws = draws
    contents.state = this.#atomic.state
    return attempt
  }

  /** Returns the function of the command with this name, or null when the log has not declared the name. */
  #find({ names, version }: Contents, name: string): RunCommand | null {
    if (!names.has(name)) return null
    const run = this.#rules.commands.get(name)
    if (run !== undefined) return run
    throw new Error(
      `This release lacks the command ${name}, which the log uses under version ${version}. ` +
        'Deploy a release that has it. Remove a command only when no timer and no command after the last snapshot needs it.',
    )
  }
}
