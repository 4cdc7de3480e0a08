// A backup as a stream from the sidecar. It is complete, or reading it ends with an error.

import type { SnapshotResponse } from '../../server/api/http/schemas.ts'
import type { Caller } from './calls/caller.ts'
import { once, requestOf } from './calls/request.ts'
import { malformed, SidecarError } from './error.ts'

export interface SnapshotOptions {
  /** How long the node may take to create the snapshot. Default: 600,000. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

export type Snapshot = SnapshotResponse & {
  /**
   * What the snapshot lacks, such as the application's state. Null when it lacks nothing.
   */
  readonly warning: string | null
}

export interface Backup extends Snapshot {
  /**
   * Null if a majority has confirmed the backup. Otherwise a time: the backup may lack every later write, and must not
   * replace another backup.
   */
  readonly unconfirmedAfter: string | null
  /** Suggested name for the file, with cluster and index. */
  readonly filename: string
  /**
   * The bytes of the backup. Read them to the end, or leave the loop with `break`. Reading fails when the connection
   * ends early, or when no data arrives for a minute.
   */
  readonly body: AsyncIterable<Uint8Array>
}

export const snapshotTimeoutMs = 600_000

/** Asks one node for a backup. Resolves once the headers have arrived, with the backup's bytes as a stream. */
export async function openBackup(caller: Caller, options: SnapshotOptions = {}): Promise<Backup> {
  const { timeoutMs = snapshotTimeoutMs, signal } = options
  let about!: Omit<Backup, 'body'>
  const request = requestOf('openBackup', 'GET /v1/snapshot', options, once)
  // Stay with one node, because a partly read backup cannot continue on another node.
  const node = await caller.nodes.choose()
  const body = caller.stream({ ...request, node }, timeoutMs, signal, ({ status, headers }) => {
    const number = (name: string) => {
      const value = headers.get(name)
      if (value !== null) return Number(value)
      throw malformed(`The snapshot came without the header ${name}`, status, false)
    }
    const index = number('raft-snapshot-index')
    const disposition = headers.get('content-disposition') ?? ''
    const warning = headers.get('raft-snapshot-warning')
    const filename = /filename="([^"/\\]+)"/.exec(disposition)?.[1] ?? `${index}.snapshot`
    const [term, sizeBytes] = [number('raft-snapshot-term'), number('content-length')]
    const unconfirmedAfter = headers.get('raft-snapshot-unconfirmed-after')
    about = { index, term, sizeBytes, filename, warning, unconfirmedAfter }
  })
  await body.next()
  return { ...about, body: whole(body, about.sizeBytes) }
}

/** Committed entries, as `raft-sidecar snapshot --with-log` saves them. */
export interface LogDownload {
  /** The records of consecutive entries. Empty when the node does not have the first one. */
  readonly records: Uint8Array
  readonly termId: number
  /** The last entry that the node knows to be committed. */
  readonly through: number
  /** Whether a majority has confirmed that `through` covers every acknowledged write. */
  readonly isConfirmed: boolean
}

export interface LogDownloadOptions extends SnapshotOptions {
  /** Whether the node first waits up to 10 seconds for a majority. Default: true. */
  readonly confirm?: boolean
}

export async function downloadLog(
  caller: Caller,
  from: number,
  options: LogDownloadOptions = {},
): Promise<LogDownload> {
  const { timeoutMs = snapshotTimeoutMs, signal } = options
  const request = requestOf('downloadLog', 'GET /v1/backups/log', options, { ...once, confirm: '?confirm' })
  const sent = { ...request, query: { ...request.query, from: String(from) }, node: await caller.nodes.choose() }
  let about!: Omit<LogDownload, 'records'>
  const body = caller.stream(sent, timeoutMs, signal, ({ status, headers }) => {
    if (headers.get('raft-log-through') === null)
      throw malformed('The log came without raft-log-through', status, false)
    const [termId, through] = [Number(headers.get('raft-log-term-id')), Number(headers.get('raft-log-through'))]
    about = { termId, through, isConfirmed: headers.get('raft-log-confirmed') === 'true' }
  })
  const records = Buffer.concat(await Array.fromAsync(body))
  return { ...about, records }
}

/** Passes the backup's bytes on, and throws if the stream does not end after exactly `sizeBytes`. */
async function* whole(body: AsyncIterable<Uint8Array>, sizeBytes: number): AsyncGenerator<Uint8Array> {
  let received = 0
  function truncated(cause?: SidecarError): SidecarError {
    const message = `The connection ended after ${received} of the snapshot's ${sizeBytes} bytes`
    return new SidecarError(message, { code: 'no-answer', outcome: null, status: 0, ...cause, cause })
  }
  try {
    for await (const part of body) {
      received += part.length
      yield part
    }
  } catch (cause) {
    throw cause instanceof SidecarError ? truncated(cause) : cause
  }
  // The client's own connections report a truncated body, but a given `fetch` may not.
  if (received !== sizeBytes) throw truncated()
}
