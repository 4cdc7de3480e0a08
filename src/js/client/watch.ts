// Streams that continue after any interruption: committed commands, and changes of keys.

import type { ReadResponse } from '../../server/api/commands/command-log.ts'
import type { LoggedCommandResponse } from '../../server/api/commands/schemas.ts'
import type { KeyEvent, LoggedCommand } from './answers.ts'
import type { Caller, CallOptions } from './calls/caller.ts'
import { subscribe } from './calls/event-stream.ts'
import { requestOf, retried } from './calls/request.ts'
import { malformed, parse } from './error.ts'

export interface WatchOptions {
  /** Index of the last command that the caller already has. Default: 0, which starts with the first command. */
  readonly after?: number
  /** Whether each JSON command also has its exact `text`. Default: false. */
  readonly text?: boolean
  /** Ends the watch, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal
}

export interface ReadCommandsOptions extends CallOptions, Pick<WatchOptions, 'after' | 'text'> {
  /** The most commands to return, 1 to 1,000. Default: 100. */
  readonly limit?: number
}

export interface CommandPage {
  /** Empty when this node has no later command. */
  readonly commands: readonly LoggedCommand[]
  /** Give it as `after` to read the next page. */
  readonly through: number
}

export interface EventsOptions {
  readonly signal?: AbortSignal
}

export function watchCommands(
  caller: Caller,
  { after = 0, ...options }: WatchOptions = {},
): AsyncGenerator<LoggedCommand> {
  const places = { after: '?after', text: '?text', signal: '' } as const
  const events = subscribe(
    caller,
    requestOf('watch', 'GET /v1/commands', { after, ...options }, places),
    options.signal,
  )
  return commandsAfter(caller, after, events)
}

async function* commandsAfter(
  caller: Caller,
  last: number,
  events: ReturnType<typeof subscribe>,
): AsyncGenerator<LoggedCommand> {
  for await (const { type, data } of events) {
    if (type !== 'command') continue
    const command = commandOf(caller, data as LoggedCommandResponse)
    if (command.timestamp === undefined) throw malformed('The sidecar sent an event that is not a command', 200, false)
    // After an interruption, the sidecar may repeat commands that were already yielded.
    if (command.index <= last) continue
    last = command.index
    yield command
  }
}

export async function readCommands(caller: Caller, options?: ReadCommandsOptions): Promise<CommandPage> {
  const places = { ...retried, after: '?after', text: '?text', limit: '?limit' } as const
  const { commands, through }: ReadResponse = await caller.call('readCommands', 'GET /v1/commands', options, places)
  return { commands: commands.map((each) => commandOf(caller, each)), through }
}

function commandOf({ json }: Caller, response: LoggedCommandResponse): LoggedCommand {
  const { key = null, traceparent = null, skipped = false, bytes, ...command } = response
  const value = command.text === undefined ? command.command : parse(json, command.text)
  const content = bytes === undefined ? value : Buffer.from(bytes, 'base64')
  return { ...command, key, traceparent, command: content, skipped }
}

export function watchPrefix(caller: Caller, prefix: string, options?: EventsOptions): AsyncGenerator<KeyEvent> {
  const request = requestOf('kv.watch', 'GET /v1/kv', { ...options, prefix }, { signal: '', prefix: '?prefix' })
  return keyEventsIn(subscribe(caller, request, options?.signal))
}

/** A later release of the sidecar may send more types. */
async function* keyEventsIn(events: ReturnType<typeof subscribe>): AsyncGenerator<KeyEvent> {
  for await (const event of events) {
    if (['set', 'deleted', 'expired', 'synced', 'reset'].includes(event.type)) yield event as KeyEvent
  }
}
