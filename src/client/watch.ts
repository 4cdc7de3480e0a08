// Streams that continue after any interruption: committed commands, changes of keys, and events of the cluster.

import type { LoggedCommand as LoggedResponse } from '../api/commands/schemas.ts'
import type { ClusterEvent, KeyEvent, LoggedCommand } from './answers.ts'
import type { Caller } from './calls/caller.ts'
import { subscribe } from './calls/event-stream.ts'
import { type Places, requestOf } from './calls/request.ts'
import { malformed } from './error.ts'

export interface WatchOptions {
  /** Index of the last command that the caller already has. Default: 0, which starts with the first command. */
  readonly after?: number
  /** Ends the watch, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal
}

export interface EventsOptions {
  readonly signal?: AbortSignal
}

export function watchCommands(
  caller: Caller,
  { after = 0, ...options }: WatchOptions = {},
): AsyncGenerator<LoggedCommand> {
  const places = { after: '?after', signal: '' } as const
  const events = subscribe(
    caller,
    requestOf('watch', 'GET /v1/commands', { after, ...options }, places),
    options.signal,
  )
  return commandsAfter(after, events)
}

async function* commandsAfter(last: number, events: ReturnType<typeof subscribe>): AsyncGenerator<LoggedCommand> {
  for await (const { type, data } of events) {
    if (type !== 'command') continue
    const { key = null, traceparent = null, skipped = false, bytes, ...command } = data as LoggedResponse
    if (command.timestamp === undefined) throw malformed('The sidecar sent an event that is not a command', 200, false)
    // After an interruption, the sidecar may repeat commands that were already yielded.
    if (command.index <= last) continue
    last = command.index
    const content = bytes === undefined ? command.command : Buffer.from(bytes, 'base64')
    yield { ...command, key, traceparent, command: content, skipped }
  }
}

/** Yields events of these types. A later version of the sidecar may send more. */
export function watchEvents<Event extends ClusterEvent | KeyEvent, Options extends EventsOptions>(
  caller: Caller,
  name: string,
  path: string,
  options: Options | undefined,
  places: Places<Options>,
  types: readonly Event['type'][],
): AsyncGenerator<Event> {
  const events = subscribe(caller, requestOf(name, `GET ${path}`, options, places), options?.signal)
  return ofTypes(events, types)
}

async function* ofTypes<Event extends ClusterEvent | KeyEvent>(
  events: ReturnType<typeof subscribe>,
  types: readonly string[],
): AsyncGenerator<Event> {
  for await (const event of events) {
    if (types.includes(event.type)) yield event as Event
  }
}
