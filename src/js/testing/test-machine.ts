// Runs a machine without a node, on a clock that only the test moves. twin.ts looks for mistakes after each command.

import { types } from 'node:util'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { type Duration, millisecondsOf } from '../client/changes.ts'
import { SidecarError } from '../client/error.ts'
import { unroundedJson } from '../client/exact-json.ts'
import { commandOptions } from '../machine/calls.ts'
import {
  beginOf,
  callError,
  type LogCommand,
  type LogResult,
  thrownText,
  tick,
  timerError,
  upgradeOf,
} from '../machine/log-commands.ts'
import { type Look, lookAt, Watches } from '../machine/reading.ts'
import { type Rules, rulesKey } from '../machine/rules.ts'
import { readState } from '../machine/snapshots/state-reader.ts'
import type { CommandOptions, Instance, Machine, WatchOptions } from '../machine/types.ts'
import { needsRehearsal, refuseLostTimers, rehearse } from '../machine/upgrades.ts'
import { accessorOf, refuseNonJson, shortText } from '../machine/values.ts'
import { differenceAfter, shown } from './differences.ts'
import { readSavedState } from './saved-state.ts'
import { MistakeError, Twin, type TwinEntry, type TwinOutcome } from './twin.ts'

export interface TestMachineOptions {
  /** The time at the beginning. Default: 2030-01-01T00:00:00Z, so that `random` gives the same numbers in each run. */
  readonly now?: Date
  /**
   * Begins with the state in this file, from `raft-sidecar verify --state`, and upgrades an older version. The default
   * of `now` is then the present, or the moment before the first timer if that is earlier. To start at the time of the
   * backup, which `verify` prints, pass it as `now`.
   *
   * To find a forgotten upgrade, begin with the old machine, and call `upgradeTo`. With a file above 1 MiB, commands
   * are not checked for mistakes.
   */
  readonly from?: string | URL
}

export interface AddedTestJob {
  readonly data: unknown
  /** The options of addJob. A `delay` has become `at`. */
  readonly [option: string]: unknown
}

/** It can take the place of a started machine. Its calls also reject when they reveal a mistake in the machine. */
export type TestMachine<State, All> = Instance<State, All> & {
  /** Moves the clock, and runs each timer at its due time. Rejects if the command of a timer throws. */
  skipTime(duration: Duration): Promise<void>
  /** All jobs that were added to this queue, oldest first. No worker runs them, and equal ids stay. */
  addedJobs(queue: string): readonly AddedTestJob[]
  /**
   * Deploys another release. It replays all commands so far, and rejects if one of them acts differently. Then it runs
   * the upgrades. Continue with the machine that it returns. It also rejects for a new field of `state()` that no
   * upgrade adds, a deleted upgrade, and a change to atomic commands without a new version.
   */
  upgradeTo<NewState, NewAll>(next: Machine<NewState, NewAll>): Promise<TestMachine<NewState, NewAll>>
}

/** A timer that sets itself again without a delay would never let the time end. */
const maxTicks = 100_000

/**
 * Runs a machine without a node. Each command also runs on a copy that was restored from a snapshot, and an atomic
 * command on a copy without drafts. The call rejects if the copies differ.
 */
export function testMachine<State, All>(
  machine: Machine<State, All>,
  options?: TestMachineOptions,
): TestMachine<State, All> {
  const { now, from } = refuseUnknown('testMachine', options, { now: true, from: true })
  if (now !== undefined && !types.isDate(now))
    throw new TypeError(`Cannot call testMachine with \`now: ${shortText(now)}\`: give a Date.`)
  const rules = rulesIn(machine)
  const run = new TestRun(rules, now?.getTime(), from === undefined ? null : readSavedState(from))
  if (from === undefined) run.apply(beginOf(rules))
  else run.upgrade()
  return faceOf(rules, run) as TestMachine<State, All>
}

function rulesIn(machine: unknown): Rules {
  const rules: Rules | undefined = Object(machine)[rulesKey]
  if (rules === undefined)
    throw new TypeError('Cannot test this value: give what defineMachine has returned, without start().')
  const taken = ['skipTime', 'addedJobs', 'upgradeTo'].find((name) => rules.commands.has(name))
  if (taken !== undefined)
    throw new TypeError(`Cannot test a machine with the command ${taken}: testMachine needs that name.`)
  return rules
}

function faceOf(rules: Rules, run: TestRun): object {
  const calls = [...rules.commands.keys()].map((name) => [
    name,
    async (args: unknown, options?: CommandOptions) => run.call(name, args, options),
  ])
  return {
    // A command named `watch` takes the place of this function.
    watch: (look: Look, options?: WatchOptions) => run.watches.open(look, options),
    ...Object.fromEntries(calls),
    read: async (look: Look) => run.read(look),
    close: async () => run.watches.close(),
    skipTime: async (duration: Duration) => run.skip(Math.ceil(millisecondsOf('skip time', duration))),
    addedJobs: (queue: string) => run.jobs(queue),
    upgradeTo: async (next: unknown) => faceOf(rulesIn(next), run.deploy(rulesIn(next))),
  }
}

class TestRun {
  readonly watches = new Watches({ read: async (look) => this.read(look), peek: (look) => this.#peek(look) })
  readonly #twin: Twin
  readonly #rules: Rules
  readonly #saved: Buffer | null
  readonly #log: TwinEntry[] = []
  #byKey = new Map<string, { readonly text: string; readonly outcome: TwinOutcome }>()
  #nowMs: number
  /** After a mistake, the state says nothing about the machine any more. */
  #mistake: unknown = null

  constructor(rules: Rules, nowMs: number | undefined, saved: Buffer | null) {
    this.#rules = rules
    this.#twin = new Twin(rules, saved)
    this.#saved = saved
    this.#nowMs =
      nowMs ?? (saved === null ? Date.UTC(2030, 0) : Math.min(Date.now(), this.#twin.contents.timers.nextDueMs - 1))
  }

  call(name: string, args: unknown, options: CommandOptions | undefined): unknown {
    const { key } = refuseUnknown(name, options, commandOptions)
    refuseNonJson(args, `call ${name}`, 'args')
    const command = { call: name, args }
    const text = unroundedJson.stringify(command) as string
    const first = key === undefined ? undefined : this.#byKey.get(key)
    if (first !== undefined && first.text !== text)
      throw new SidecarError(`Cannot propose under the key ${key}: it belongs to another command. Use a new key.`, {
        code: 'idempotency-key-reused',
        outcome: 'not_applied',
        status: 422,
      })
    const outcome = first?.outcome ?? this.apply(command)
    if (key !== undefined) this.#byKey.set(key, { text, outcome })
    const { error, value } = unroundedJson.parse(outcome.resultText) as LogResult
    if (error !== undefined) throw callError(name, error, outcome.thrown.at(-1), null)
    return value
  }

  read(look: Look): unknown {
    if (this.#mistake !== null) throw this.#mistake
    if (this.#twin.contents.timers.nextDueMs <= this.#nowMs) this.apply(tick)
    return this.#peek(look)
  }

  #peek(look: Look): unknown {
    const value = lookAt(this.#twin.contents, look)
    this.#remembering(() => this.#twin.refuseChange('The function of read'))
    return value
  }

  skip(durationMs: number): void {
    const endMs = this.#nowMs + durationMs
    for (let ticks = 0; this.#twin.contents.timers.nextDueMs <= endMs; ticks++) {
      if (ticks === maxTicks)
        throw new RangeError(`Cannot skip the time: timers have run ${maxTicks} times. Skip less.`)
      this.#nowMs = Math.max(this.#nowMs, this.#twin.contents.timers.nextDueMs)
      this.apply(tick)
    }
    this.#nowMs = endMs
  }

  jobs(queue: string): readonly AddedTestJob[] {
    return (this.#twin.contents.outboxes.get(queue)?.jobs ?? []).map(({ text }) => {
      const { addJob, ...job } = Object(unroundedJson.parse(text))
      return job
    })
  }

  deploy(rules: Rules): TestRun {
    if (this.#mistake !== null) throw this.#mistake
    const next = new TestRun(rules, this.#nowMs, this.#saved)
    next.#byKey = new Map(this.#byKey)
    // The old release runs again beside it, because keeping all its snapshots would take too much memory.
    const old = new Twin(this.#rules, this.#saved)
    for (const entry of this.#log) {
      const [before, after] = [old.apply(entry), next.#twin.apply(entry)]
      next.#log.push(entry)
      const difference = differenceAfter(before, old.snapshot, after, next.#twin.snapshot)
      if (difference === null) continue
      const [thrown] = after.thrown.length > before.thrown.length ? after.thrown.slice(-1) : []
      const { path, a, b } = difference
      const what = thrown ? `it throws "${thrownText(thrown.error)}"` : `${path} is ${shown(b)} instead of ${shown(a)}`
      const version = old.contents.version + 1
      const remedy = `${rules.version < version ? 'Raise `version`, and keep' : 'Keep'} the old rule: if (version >= ${version}) { … }`
      throw new MistakeError(`On a replay in the new release, ${after.subject} acts differently: ${what}. ${remedy}`)
    }
    next.upgrade()
    const [oldState, newState] = [readState(this.#rules.initialState), readState(rules.initialState)]
    const missing = Object.keys(newState).find((key) => !(key in oldState) && !(key in next.#twin.contents.state))
    if (missing !== undefined)
      throw new MistakeError(
        `state${accessorOf(missing)} is new in state(), but an existing cluster lacks it. Raise \`version\`, and add it in an upgrade.`,
      )
    return next
  }

  upgrade(): void {
    const rules = this.#rules
    const { contents } = this.#twin
    const isNewVersion = rules.version > contents.version
    // With the same version, no upgrade would run, and the commands would silently stay as they are.
    if (!isNewVersion && needsRehearsal(rules, contents)) rehearse(rules, contents, this.#nowMs)
    this.apply(upgradeOf(rules))
    if (isNewVersion) refuseLostTimers(rules, contents.timers)
  }

  apply(command: LogCommand): TwinOutcome {
    if (this.#mistake !== null) throw this.#mistake
    const entry = { command: structuredClone(command), nowMs: this.#nowMs }
    const outcome = this.#remembering(() => this.#twin.apply(entry))
    this.#log.push(entry)
    this.watches.changed()
    const failed = outcome.thrown.find(({ timer }) => timer !== null)
    if (failed === undefined) return outcome
    throw timerError(failed.command, failed.timer as string, failed.error)
  }

  #remembering<Result>(check: () => Result): Result {
    try {
      return check()
    } catch (error) {
      this.#mistake = error
      throw error
    }
  }
}
