// `commands`: the committed commands of the application, one per line.

import { type Client, CompactedError, type LoggedCommand } from '../../js/client/client.ts'
import { toJson } from '../number-text.ts'
import type { Printed } from '../sidecar-call.ts'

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
      for await (const command of end === null ? client.watch({ after: from }) : commandsBetween(client, from, end)) {
        const { index, term, timestamp, key } = command
        const text = `${index}  ${term}  ${timestamp}  ${commandText(command)}${key === null ? '' : `  key ${key}`}`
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
    const { commands, through } = await client.readCommands({ after: at, limit })
    yield* commands.filter(({ index }) => index <= last)
    if (commands.length === 0 || through >= last) return
    at = through
  }
}

export function commandText({ command, skipped }: LoggedCommand): string {
  return `${skipped ? '(skipped) ' : ''}${command instanceof Uint8Array ? `bytes ${base64Of(command)}` : toJson(command)}`
}

export function commandJson({ command, ...about }: LoggedCommand): object {
  return { ...about, ...(command instanceof Uint8Array ? { bytes: base64Of(command) } : { command }) }
}

function base64Of(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64')
}
