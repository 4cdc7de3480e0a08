// The application's hooks, as delivery calls them. Each request has one outcome, and delivery decides what follows from
// it.

import type { Entry } from '../raft/entry.ts'
import type { Description } from './release/machine.ts'
import type { FailedAttempt } from './shared/obstacle.ts'

/** APP_HEADERS, by name in lower case. */
export type AppHeaders = Readonly<Record<string, string>>

export interface Redirect {
  readonly target: string
  /** `https`: from HTTP to HTTPS. `slash`: to the same path, with or without a slash at its end. */
  readonly kind: 'https' | 'slash' | 'other'
}

export interface HookAnswer {
  readonly status: number
  readonly retryAfter: string | null
  /** Null when the body was too long to read, or could not be unpacked. */
  readonly body: string | null
  /** The Content-Encoding of a body that could not be unpacked. */
  readonly unreadEncoding?: string
  readonly redirect?: Redirect
  /** Whether the answer has the header `raft-probe: true`, with which a listener asks for probes. */
  readonly takesProbes?: boolean
  /** Removes secrets from a quote of the body. */
  readonly censor?: ((text: string, status: number) => string) | undefined
}

/**
 * `malformed`: the answer does not fit the contract. `misconfigured`: an operator must change a setting or the
 * application.
 */
export interface HookFailure extends FailedAttempt {
  readonly kind: 'unavailable' | 'malformed' | 'misconfigured'
  /**
   * `refused`: the request has not reached the application. `timeout`: the application may still work on it. `general`:
   * the answer suggests that any other command would get it too.
   */
  readonly cause?: 'refused' | 'timeout' | 'general'
}

/** Only `applied` counts as delivered. */
export type ApplyOutcome =
  /** One JSON text for each command, in order, as the application sent it. */
  | { readonly type: 'applied'; readonly results: readonly string[] }
  /** The application is at another position, for example after a restart. Delivery continues after that position. */
  | { readonly type: 'elsewhere'; readonly position: number }
  /** The application can never apply the command at this index. */
  | { readonly type: 'rejected'; readonly index: number; readonly reason: string }
  | HookFailure

/** What HTTP adds to the outcome of a request with commands. */
export interface Exchange {
  /**
   * Part of the limits for time and size that the request has used. 1: it has failed because of a limit. Missing:
   * unknown.
   */
  readonly load?: number
  /** Null without an answer. */
  readonly http?: HookAnswer | null
}

export type ApplyAnswer = ApplyOutcome & Exchange

/** After a failure, the application may have its old or its new state, because only the answer may have been lost. */
export type RestoreOutcome = { readonly type: 'restored' } | { readonly type: 'not-offered' } | HookFailure

export interface ApplicationState {
  /** Index of the last command in the state. */
  readonly position: number
  /** The application version of the state. Only for `restore` of an application that describes itself. */
  readonly version?: number
  /** Why the state may not be restorable, as a sentence. Only from `snapshot`. */
  readonly doubt?: string | null
  /** The Content-Encoding of the body, which stays encoded. Only from `snapshot`. */
  readonly encoding?: string | undefined
  /** Callers must read the body to its end or call `return` of its iterator. Until then it keeps a connection open. */
  readonly body: AsyncIterable<Uint8Array>
}

export interface StateToRestore extends ApplicationState {
  /** Size of the body. */
  readonly sizeBytes: number
}

/** One call at a time, except that `apply` may be called while the body of a state is being read. */
export interface ApplicationHooks {
  /** Index of the last command that the application has applied. Throws when there is no usable answer. */
  position(): Promise<number>
  /** What the application said about itself in its last answer to `position`. */
  readonly description: Description
  /** Whether the connection has closed since that answer. Another process may serve the hooks now. */
  readonly isReconnected: boolean
  /** Whether the request in progress has no connection yet. */
  readonly isConnecting?: boolean
  /**
   * `commands` are in log order, without gaps except for entries that the application must not get. `after` is the
   * index of the last command before them. `versionAt` is given for an application that describes itself.
   */
  apply(after: number, commands: readonly Entry[], versionAt?: (index: number) => number): Promise<ApplyAnswer>
  /**
   * The digest of the whole state, and its position. Throws when there is no usable answer. With a `place` (see
   * InstanceRules.place), the application may compute it in the background.
   */
  digest(place: number | null): Promise<{ readonly position: number; readonly digest: string | LaterDigest }>
  /** Null when the application does not have this hook. Throws when there is no usable answer. */
  snapshot(): Promise<ApplicationState | null>
  /** Replaces the whole state of the application. When reading `state.body` fails, rejects with the same error. */
  restore(state: StateToRestore): Promise<RestoreOutcome>
  close(): Promise<void>
}

/** A digest that the application computes while it takes further commands. */
export interface LaterDigest {
  readonly text: Promise<string>
  cancel(): void
}
