// Validates the options of `check-hooks`.

import { isWebhookSecret } from '../../common/standard-webhooks.ts'
import type { HeaderValues } from '../../server/config/app-headers.ts'
import { findAppHeaders, findAppSecret } from '../../server/config/app-secret.ts'
import { wanted } from '../../server/config/settings.ts'
import { parseHttpUrl, shownListenerUrl, shownUrl } from '../../server/config/urls.ts'
import { usageError } from '../failure.ts'
import { parseDocument, readInputLines } from '../input.ts'

/** The options as the user gave them. */
export interface CheckFlags {
  readonly listener?: boolean
  readonly command?: readonly string[]
  readonly commands?: string
  readonly peer?: string
  /** False with --no-secret. */
  readonly secret?: string | false
  readonly nodePort?: number
  readonly health?: string
  readonly instance?: string
  readonly allowReset?: boolean
  readonly timeoutMs: string
  readonly json?: boolean
}

export interface Options {
  /** URL of the hooks, without a slash at the end, or the exact URL of a listener. */
  readonly url: string
  /** `url` without its secrets. */
  readonly shownUrl: string
  readonly isListener: boolean
  /** URL of the hooks of a second instance. Null: there is none. */
  readonly peerUrl: string | null
  readonly secret: string | null
  readonly allowsUnsigned: boolean
  /** The port at which a listener calls its node. Null: the checks do not take the node's place. */
  readonly nodePort: number | null
  /** The path of APP_HEALTH. */
  readonly health: string | null
  readonly headers: HeaderValues
  /** JSON texts. `{n}` is replaced by the number of the command. */
  readonly commands: readonly string[]
  /** The commands that the user gave. Without any, `commands` holds a neutral one. */
  readonly samples: readonly string[]
  /** Whether the checks may overwrite existing state of the application. */
  readonly allowReset: boolean
  readonly timeoutMs: number
  readonly isJson: boolean
}

const neutralCommand = '{"op":"custom","name":"conformance","payload":{n}}'

export async function readFlags(url: string, flags: CheckFlags, stdin: AsyncIterable<Uint8Array>): Promise<Options> {
  const isListener = flags.listener === true
  if (isListener && flags.peer !== undefined)
    throw usageError(
      'Cannot compare two listeners, because they return no results: leave out --peer to check a listener, or --listener to check hooks',
    )
  if (flags.nodePort !== undefined && (!isListener || flags.nodePort === 0))
    throw usageError('Cannot use --node-port: add --listener, and give the port at which that listener calls its node')
  if (flags.health !== undefined && (flags.nodePort === undefined || !/^\/(?![/\\])\S*$/.test(flags.health)))
    throw usageError('Cannot use --health: give a path such as /healthz, together with --node-port')
  const target = isListener ? listenerUrl(url) : hooksUrl(url)
  const lines = flags.commands === undefined ? [] : await readInputLines(flags.commands, stdin)
  const own = [...(flags.command ?? []), ...lines.filter((line) => line.trim() !== '')]
  for (const text of own) parseDocument(text.replaceAll('{n}', '1'), `The command ${text}`)
  const timeoutMs = Number(flags.timeoutMs)
  if (!Number.isSafeInteger(timeoutMs) || timeoutMs < 100 || timeoutMs > 600_000) {
    throw usageError(`--timeout-ms is ${flags.timeoutMs}: give a whole number from 100 to 600000`)
  }
  const secrets = flags.secret ?? findAppSecret(flags.instance)
  return {
    url: target,
    shownUrl: isListener ? shownListenerUrl(target) : shownUrl(target),
    isListener,
    peerUrl: flags.peer === undefined ? null : hooksUrl(flags.peer),
    secret: secrets === undefined || secrets === false ? null : firstSecret(secrets),
    allowsUnsigned: secrets === false,
    nodePort: flags.nodePort ?? null,
    health: flags.health ?? null,
    headers: findAppHeaders(flags.instance),
    commands: own.length === 0 ? [neutralCommand] : own,
    samples: own,
    allowReset: flags.allowReset === true,
    timeoutMs,
    isJson: flags.json === true,
  }
}

function listenerUrl(text: string): string {
  const url = parseHttpUrl(text)
  if (url === null)
    throw usageError(`Cannot call a listener at ${shownListenerUrl(text)}: ${wanted('APP_WEBHOOK_URL')}`)
  return url
}

function hooksUrl(text: string): string {
  // The user may have forgotten --listener.
  const shown = shownListenerUrl(text)
  if (!URL.canParse(text) || !/^https?:$/.test(new URL(text).protocol))
    throw usageError(`${shown} is not an HTTP URL: begin it with http://, as in http://127.0.0.1:8080/raft`)
  if (/[?#]/.test(text))
    throw usageError(
      `Cannot append /apply to ${shown}: give the APP_URL, which has neither a query nor a fragment, or add --listener`,
    )
  return text.trim().replace(/\/+$/, '')
}

/** APP_SECRET holds two secrets while one replaces the other. */
function firstSecret(text: string): string {
  const [secret = ''] = text.trim().split(/[\s,]+/)
  if (!isWebhookSecret(secret)) throw usageError('The secret is invalid: give whsec_ and base64')
  return secret
}
