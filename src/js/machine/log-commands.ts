// The commands that a machine writes to the log, and their results. Any program can propose a command, so reading one
// never throws.

import { SidecarError } from '../client/error.ts'
import { isVersion } from '../client/version.ts'
import type { Mark } from './outbox.ts'
import type { Rules } from './rules.ts'
import { shortText } from './values.ts'

export interface Declaration {
  readonly version: number
  /** The names of the commands, and perhaps `atomicMark`. */
  readonly names: readonly string[]
  /** The versions that have a function in `upgrades`. */
  readonly upgrades?: readonly number[]
}

/** Declares that commands are atomic from now on. Logs store this text, so it must not change. */
export const atomicMark = '(atomic: true, from raft-sidecar 0.7)'

export type LogCommand =
  | { readonly machine?: undefined; readonly call: string; readonly args?: unknown }
  /** The first one that is applied gives the machine its state. Later ones change nothing. */
  | ({ readonly machine: 'begin'; readonly state: string } & Declaration)
  | ({ readonly machine: 'upgrade' } & Declaration)
  /** It only lets the timers run. */
  | { readonly machine: 'tick' }
  | { readonly machine: 'moving'; readonly queue: string; readonly id: string }
  /** The jobs of this outbox before the mark are in their queue. It needs the id of the newest `moving`. */
  | { readonly machine: 'moved'; readonly queue: string; readonly id: string; readonly mark: Mark }
  /** It frees the empty outboxes. */
  | { readonly machine: 'free-outboxes' }

export interface LogResult {
  readonly value?: unknown
  /** It has no text, because that differs between releases of Node. */
  readonly error?: 'command-failed' | 'unknown-command' | 'invalid-command' | 'mark-differs'
  /** A hash of the timers that ran, and of the timers and jobs that were asked for. The sidecars compare it. */
  readonly effects?: number
  /** The first timer that ran before the command. It shows a person where a difference of `effects` may come from. */
  readonly timer?: string
  /** A hash of the whole state after the command. Only an atomic machine has it. */
  readonly hash?: number
}

export const tick: LogCommand = { machine: 'tick' }

export function beginOf(rules: Rules): LogCommand {
  return { machine: 'begin', version: rules.version, names: namesOf(rules), state: rules.initialState }
}

export function upgradeOf(rules: Rules): Extract<LogCommand, { readonly machine: 'upgrade' }> {
  return { machine: 'upgrade', version: rules.version, names: namesOf(rules), upgrades: [...rules.upgrades.keys()] }
}

function namesOf({ commands, isAtomic }: Rules): readonly string[] {
  return [...commands.keys(), ...(isAtomic ? [atomicMark] : [])]
}

export function commandNamesOf({ names }: Declaration): readonly string[] {
  return names.filter((name) => name !== atomicMark)
}

export function isLogCommand(value: unknown): value is LogCommand {
  const { machine, call, version, names, state, queue, id, mark } = Object(value)
  if (machine === undefined) return typeof call === 'string'
  if (machine === 'moving' || machine === 'moved')
    return (
      typeof queue === 'string' && typeof id === 'string' && (machine === 'moving' || Number.isSafeInteger(mark?.count))
    )
  if (machine !== 'upgrade' && (machine !== 'begin' || typeof state !== 'string'))
    return machine === 'tick' || machine === 'free-outboxes'
  return isVersion(version) && Array.isArray(names) && names.every((name) => typeof name === 'string')
}

/** The error for a call whose result has `error`. `thrown` is what the command threw here, if that is still known. */
export function callError(
  name: string,
  code: NonNullable<LogResult['error']>,
  thrown: { readonly error: unknown } | undefined,
  committed: { readonly index: number; readonly term: number } | null,
): SidecarError {
  const details = { code, outcome: 'committed', status: 200, committed, cause: thrown?.error } as const
  if (code !== 'command-failed')
    return new SidecarError(
      `Cannot run the command ${name}: the version in force has no such command. ` +
        'After you add a command, raise `version` in defineMachine, and deploy it to every instance.',
      details,
    )
  const reason = thrown === undefined ? 'this instance no longer has its error' : thrownText(thrown.error)
  return new SidecarError(`The command ${name} has failed: ${reason}`, details)
}

/** The outcome of the caller's command is known, whatever became of the library's own. */
export function notProposed(error: unknown): never {
  if (!(error instanceof SidecarError)) throw error
  throw new SidecarError(error.message, { ...error, outcome: 'not_applied', committed: null, cause: error.cause })
}

export function timerError(command: string, timer: string, cause: unknown): Error {
  return new Error(`The command ${command} of the timer ${shortText(timer)} has failed: ${thrownText(cause)}`, {
    cause,
  })
}

export function thrownText(error: unknown): string {
  try {
    const { message } = Object(error)
    if (typeof message === 'string') return message
  } catch {
    // A getter that throws must not stop the instance.
  }
  return typeof error === 'string' ? error : 'it threw a value without a message'
}
