// `commands`: the committed commands of the application, one per line.

import { type Client, CompactedError, type LoggedCommand } from '../../js/client/client.ts'
import { toJson } from '../number-text.ts'
import type { Printed } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'

export interface CommandLogOptions {
  readonly after?: number
  readonly follow: boolean
  readonly limit?: number
}

/** `tell` gets a note that is not part of the output. */
export async function* listCommands(
  client: Client,
  { after, follow, limit }: CommandLogOptions,
  tell: (note: string) => void,
): AsyncGenerator<Printed> {
  const start = after ?? (follow ? (await client.status()).commitIndex : 0)
  const end = follow ? null : (await client.status()).commitIndex
  let count = 0
  for (let from = start; ;) {
    try {
      const commands = end === null ? client.watch({ after: from, text: true }) : commandsBetween(client, from, end)
      for await (const command of commands) {
        const { index, term, timestamp, key } = command
        const text = `${index}  ${term}  ${timestamp}  ${oneLine(commandText(command))}${key === null ? '' : `  key ${key}`}`
        yield { json: commandJson(command), text }
        if (++count === limit) return
      }
      return
    } catch (error) {
      // Only the beginning may be missing. Any other gap is an error.
      if (!(error instanceof CompactedError) || start > 0 || count > 0 || error.firstIndex - 1 <= from) throw error
      from = error.firstIndex - 1
      tell(`The log begins at index ${error.firstIndex}. A snapshot has replaced the earlier entries`)
    }
  }
}

/** Rejects with CompactedError when the log no longer holds the next command. */
export async function* commandsBetween(client: Client, after: number, last: number): AsyncGenerator<LoggedCommand> {
  // The node is asked at least once, so that it can refuse a position beyond its log.
  for (let at = after; ;) {
    const limit = Math.min(Math.max(last - at, 1), 1000)
    const { commands, through } = await client.readCommands({ after: at, limit, text: true })
    yield* commands.filter(({ index }) => index <= last)
    if (commands.length === 0 || through >= last) return
    at = through
  }
}

/** The text may have control characters. */
export function commandText({ command, text, skipped }: LoggedCommand): string {
  return `${skipped ? '(skipped) ' : ''}${command instanceof Uint8Array ? `bytes ${base64Of(command)}` : text}`
}

export function commandJson({ command, text = 'null', ...about }: LoggedCommand): string {
  if (command instanceof Uint8Array) return toJson({ ...about, bytes: base64Of(command) })
  return jsonWith(about, 'command', text)
}

/** Returns the JSON of an object that has fields, with one more field whose JSON stays as it is. */
export function jsonWith(fields: object, name: string, json: string): string {
  return `${toJson(fields).slice(0, -1)},"${name}":${json}}`
}

function base64Of(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64')
}
