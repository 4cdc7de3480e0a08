// The types that the author of a machine sees.

import type { ClientOptions } from '../client/calls/caller.ts'
import type { Duration, JobOptions } from '../client/changes.ts'
import type { HooksOptions } from '../client/hooks.ts'

/** JSON, or nothing. The fields refuse the usual mistakes: a promise, a Map, a Set, bytes and a Date. */
type Result =
  | string
  | number
  | boolean
  | null
  | undefined
  // biome-ignore lint/suspicious/noConfusingVoidType: a function without `return` has this type
  | void
  | (object & { readonly then?: never; readonly [Symbol.toStringTag]?: never; readonly getTime?: never })

/** Changes the state in place. Give `args` a type, which becomes that of the call. */
export type Command<State> = (state: State, args: never, context: CommandContext) => Result
/** For commands in a file of their own: `export const payments = { … } satisfies Commands<State>`. */
export type Commands<State> = Readonly<Record<string, Command<State>>>

/** What a caller gives to this command, followed by `Rest`. */
type ArgumentsOf<One, Rest extends unknown[] = []> = One extends (
  state: never,
  args: infer Args,
  context: never,
) => unknown
  ? [Args] extends [never]
    ? [args?: undefined, ...Rest]
    : One extends (state: never) => unknown
      ? [args?: unknown extends Args ? undefined : Args, ...Rest]
      : undefined extends Args
        ? [args?: Args, ...Rest]
        : [args: Args, ...Rest]
  : never

export type MachineJobOptions = Omit<JobOptions, 'at' | 'meta' | 'replace' | 'maxDelay'> & { readonly at?: Date }

/** All that a command may use, apart from the state and its arguments. It is valid only while the command runs. */
export interface CommandContext {
  /** The time of the command in Unix milliseconds. It is the same on every instance and on every replay. */
  readonly now: number
  /** The version that is in force. Guard a changed rule with `if (version >= 2)`. */
  readonly version: number
  /** Like Math.random(), but the same on every instance. It can be predicted, so it is not for secrets. */
  readonly random: () => number
  /**
   * Runs a command of this machine, such as `this.release`, after a duration or at a date. A number is a duration in
   * milliseconds. It replaces the timer with the same name.
   */
  readonly setTimer: <One extends Command<never>>(
    name: string,
    when: Duration | Date,
    command: One,
    ...args: ArgumentsOf<One>
  ) => void
  /** Does nothing if there is no such timer. */
  readonly clearTimer: (name: string) => void
  /** Adds one job for the whole cluster, soon after the command. Throws if it is invalid, or if the outbox is full. */
  readonly addJob: (queue: string, data: unknown, options?: MachineJobOptions) => void
}

export interface Definition<State, All> {
  /** Raise it whenever you add, remove or change a command. Default: 1. */
  readonly version?: number
  /**
   * Set it in every new machine. A command that throws then changes nothing, and the instances compare their whole
   * state after each command. To add it to an existing machine, also raise `version`. It cannot be taken back.
   */
  readonly atomic?: boolean
  /** The state of a new cluster. Changing it later has no effect on an existing one. */
  readonly state: () => State
  readonly commands: All &
    ThisType<All> & { readonly [Name in 'read' | 'close' | 'then']?: 'Rename this command: its name is reserved' }
  /** `upgrades[2]` changes the state in place when version 2 comes into force. */
  readonly upgrades?: Readonly<Record<number, (state: State, context: CommandContext) => void>> & ThisType<All>
}

export interface StartOptions extends Omit<ClientOptions, 'json' | 'onError'>, Pick<HooksOptions, 'maxBodyBytes'> {
  /**
   * The port on which the machine listens for its node. It must match the node's `APP_URL`. Default: the port of
   * `RAFT_APP_URL`, or 8080.
   */
  readonly port?: number
  /** The address on which the machine listens. Default: the host of `RAFT_APP_URL`, or 127.0.0.1. */
  readonly host?: string
  /** The node's `APP_SECRET`. Default: the environment variable or the systemd credential of that name. */
  readonly secret?: string | readonly string[]
  /**
   * Receives the errors that belong to no call, such as one from the command of a timer. By default, they are printed.
   */
  readonly onError?: (error: unknown) => void
}

export type ConnectOptions = Omit<ClientOptions, 'json'>

export interface WatchOptions {
  /** Ends the iteration without an error. */
  readonly signal?: AbortSignal
}

export interface ReadOptions {
  /** Default: 30,000. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

export interface CommandOptions extends ReadOptions {
  /** Idempotency key. Only one of all calls with the same key takes effect, and all get its result. */
  readonly key?: string
  readonly traceparent?: string
}

/**
 * One function for each command. A call takes effect exactly once. It rejects with SidecarError: `command-failed` if
 * the command throws, `unknown-command` if the version in force lacks it, or any code of `propose`.
 */
export type Connection<All> = {
  readonly [Name in keyof All]: (
    ...args: ArgumentsOf<All[Name], [options?: CommandOptions]>
  ) => Promise<All[Name] extends (...args: never) => infer Returned ? Returned : never>
} & {
  /** Waits for the calls in progress, and stops the hooks, if there are any. */
  close(): Promise<void>
}

/** A command named `watch` takes the place of that function. */
export type Instance<State, All> = Connection<All> &
  ('watch' extends keyof All ? Omit<Reader<State>, 'watch'> : Reader<State>)

interface Reader<State> {
  /**
   * Resolves with a copy of what the function returns. The function sees all commands and timers before this call. It
   * must not change the state. With `atomic`, calls such as `rows.sort()` or `rows.pop()` are undone afterwards. An
   * assignment, a change of a Map or a Set, and lodash's `reverse(rows)` are not.
   */
  read<Value>(
    look: (state: Readonly<State>, about: { readonly version: number }) => Value,
    options?: ReadOptions,
  ): Promise<Value>
  /**
   * Yields what `read` would give, and then a copy of each different value. A slow reader gets only the newest one. The
   * function runs after each batch of commands, so select little. It throws if the function or the first read fails.
   */
  watch<Value>(
    select: (state: Readonly<State>, about: { readonly version: number }) => Value,
    options?: WatchOptions,
  ): AsyncIterableIterator<Value>
}

export interface Machine<State, All> {
  /** Resolves when the hooks listen. Calls wait until the sidecar has filled the state. */
  start(options?: StartOptions): Promise<Instance<State, All>>
  /** Calls the commands without a copy of the state. Another process beside the node must have called `start`. */
  connect(options?: ConnectOptions): Connection<All>
}
