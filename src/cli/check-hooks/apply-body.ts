// The body of POST {APP_URL}/apply. It follows the contract and does not use the sidecar's code, so that a bug there
// does not hide here.

import type { Entry } from '../../server/raft/entry.ts'

/** Fields that a later version of the contract might add. */
export const unknownFields = '"added":{"by":["a later version",1,null]},'

export interface ApplyBodyOptions {
  /** JSON fields, each with a comma after it, that go before the known fields of the batch and of every command. */
  readonly extra?: { readonly batch: string; readonly command: string }
  /** The version of each command. Null leaves the field out, which is the default. */
  readonly versionAt?: (index: number) => number | null
}

export const sender = { cluster: 'conformance', node: 'n1' }

export function applyBody(
  after: number,
  commands: readonly Entry[],
  { extra, versionAt }: ApplyBodyOptions = {},
): Buffer {
  const each = commands.map(({ index, term, timestampMs, kind, payload, key, traceparent }) => {
    const text = Buffer.from(payload)
    const version = versionAt?.(index) ?? null
    const attributes = JSON.stringify({
      index,
      term,
      timestamp: new Date(timestampMs).toISOString(),
      ...(version === null ? {} : { version }),
      ...(key === null ? {} : { key }),
      ...(traceparent === null ? {} : { traceparent }),
    })
    const command = kind === 'bytes' ? `"bytes":"${text.toString('base64')}"` : `"command":${text}`
    return `{${extra?.command ?? ''}${attributes.slice(1, -1)},${command}}`
  })
  const { cluster, node } = sender
  return Buffer.from(
    `{${extra?.batch ?? ''}"cluster":"${cluster}","node":"${node}","after":${after},"commands":[${each}]}`,
  )
}
