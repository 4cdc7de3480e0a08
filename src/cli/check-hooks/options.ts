// Validates the options of `check-hooks`.

import { withoutPassword } from '../../client/calls/addresses.ts'
import { findAppSecret } from '../../config/app-secret.ts'
import { usageError } from '../failure.ts'
import { parseDocument, readLines } from '../input.ts'

/** The options as the user gave them. */
export interface CheckFlags {
  readonly command?: readonly string[]
  readonly commands?: string
  readonly peer?: string
  readonly secret?: string
  readonly instance?: string
  readonly allowReset?: boolean
  readonly timeoutMs: string
  readonly json?: boolean
}

export interface Options {
  /** URL of the hooks, without a slash at the end. */
  readonly url: string
  /** URL of the hooks of a second instance. Null: there is none. */
  readonly peerUrl: string | null
  readonly secret: string | null
  /** JSON texts. `{n}` is replaced by the number of the command. */
  readonly commands: readonly string[]
  /** False: the user gave none, so `commands` holds a neutral one. */
  readonly areOwnCommands: boolean
  /** Whether the checks may overwrite existing state of the application. */
  readonly allowReset: boolean
  readonly timeoutMs: number
  readonly isJson: boolean
}

const neutralCommand = '{"op":"custom","name":"conformance","payload":{n}}'

export async function readOptions(url: string, flags: CheckFlags, stdin: AsyncIterable<Uint8Array>): Promise<Options> {
  const lines = flags.commands === undefined ? [] : await readLines(flags.commands, stdin)
  const own = [...(flags.command ?? []), ...lines.filter((line) => line.trim() !== '')]
  for (const text of own) parseDocument(text.replaceAll('{n}', '1'), `The command ${text}`)
  const timeoutMs = Number(flags.timeoutMs)
  if (!Number.isSafeInteger(timeoutMs) || timeoutMs < 100 || timeoutMs > 600_000) {
    throw usageError(`--timeout-ms is ${flags.timeoutMs}: give a whole number from 100 to 600000`)
  }
  const secrets = flags.secret ?? findAppSecret(flags.instance)
  return {
    url: hooksUrl(url),
    peerUrl: flags.peer === undefined ? null : hooksUrl(flags.peer),
    secret: secrets === undefined ? null : firstSecret(secrets),
    commands: own.length === 0 ? [neutralCommand] : own,
    areOwnCommands: own.length > 0,
    allowReset: flags.allowReset === true,
    timeoutMs,
    isJson: flags.json === true,
  }
}

function hooksUrl(text: string): string {
  const shown = withoutPassword(text)
  if (!URL.canParse(text) || !/^https?:$/.test(new URL(text).protocol))
    throw usageError(`${shown} is not an HTTP URL: begin it with http://, as in http://127.0.0.1:8080/raft`)
  if (/[?#]/.test(text))
    throw usageError(`Cannot append /apply to ${shown}: give the APP_URL, which has neither a query nor a fragment`)
  return text.trim().replace(/\/+$/, '')
}

/** APP_SECRET holds two secrets while one replaces the other. */
function firstSecret(text: string): string {
  const [secret = ''] = text.trim().split(/[ ,]+/)
  if (!/^whsec_[A-Za-z0-9+/]+={0,2}$/.test(secret)) throw usageError('The secret is invalid: give whsec_ and base64')
  return secret
}
