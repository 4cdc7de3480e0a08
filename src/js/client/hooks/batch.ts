// Validates a batch from the sidecar: its indexes rise, and start after `after`. Unknown fields are accepted, because a
// later sidecar may add some.

import { isVersion, versionRange } from '../version.ts'
import { Refusal } from './reply.ts'

export interface CommandMeta {
  readonly index: number
  readonly term: number
  /**
   * ISO 8601. It is the same on every node and never goes back. Use it, never a clock, for everything that the state
   * depends on.
   */
  readonly timestamp: string
  /** The same in Unix milliseconds. */
  readonly timestampMs: number
  /**
   * The application version that was in force at this index. It is the same on every node and on every replay, so
   * `if (version >= 2)` always decides alike. It is 1 until every instance has a higher `version` in createHooks.
   */
  readonly version: number
  /** The idempotency key, if the proposer gave one. */
  readonly key: string | null
  /** The trace context of the proposer, if it gave one. */
  readonly traceparent: string | null
  /** Present only if a schedule has proposed the command. `due` is its due time in ISO 8601. */
  readonly schedule?: { readonly name: string; readonly due: string }
}

export interface DeliveredCommand<Command = unknown> extends CommandMeta {
  /** The JSON value that was proposed; a Buffer when it was bytes. */
  readonly command: Command
}

export interface HookBatch {
  readonly after: number
  /** Empty if the node only asks for the position. */
  readonly commands: readonly DeliveredCommand[]
}

export function readBatch(body: unknown): HookBatch {
  const { after, commands } = objectOf(body, 'The body')
  if (!isIndex(after)) throw new Refusal(400, '`after` is not an index')
  if (!Array.isArray(commands)) throw new Refusal(400, '`commands` is not a list of commands')
  let last = after
  let previous: DeliveredCommand | undefined
  const read = commands.map((each: unknown) => {
    const command = readCommand(each, previous)
    previous = command
    if (command.index <= last) throw new Refusal(400, `Command ${command.index} comes after ${last}`)
    last = command.index
    return command
  })
  return { after, commands: read }
}

function readCommand(value: unknown, previous: DeliveredCommand | undefined): DeliveredCommand {
  const {
    index,
    term,
    timestamp,
    version = 1,
    key,
    traceparent,
    schedule,
    command,
    bytes,
  } = objectOf(value, 'A command')
  if (!isIndex(index) || !isIndex(term)) throw new Refusal(400, 'A command has no index or no term')
  if (typeof timestamp !== 'string') throw new Refusal(400, `Command ${index} has no timestamp`)
  const timestampMs = timestamp === previous?.timestamp ? previous.timestampMs : Date.parse(timestamp)
  if (Number.isNaN(timestampMs)) throw new Refusal(400, `The timestamp of command ${index} is not a date`)
  if (!isVersion(version)) throw new Refusal(400, `The version of command ${index} is not ${versionRange}`)
  const read = {
    index,
    term,
    timestamp,
    timestampMs,
    version,
    key: typeof key === 'string' ? key : null,
    traceparent: typeof traceparent === 'string' ? traceparent : null,
    command: typeof bytes === 'string' ? Buffer.from(bytes, 'base64') : command,
  }
  if (schedule === undefined) return read
  const { name, due } = Object(schedule)
  return typeof name === 'string' && typeof due === 'string' ? { ...read, schedule: { name, due } } : read
}

export function objectOf(value: unknown, what: string): Readonly<Record<string, unknown>> {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>
  throw new Refusal(400, `${what} is not an object`)
}

function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
