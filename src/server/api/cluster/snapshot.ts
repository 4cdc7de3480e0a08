// POST /v1/snapshot takes a snapshot on this node, GET /v1/snapshot streams one as a backup. The file is open only
// during the download, and is read only as fast as the client takes it.

import type { OutgoingHttpHeaders, ServerResponse } from 'node:http'
import { type Static, Type } from 'typebox'
import { ChunkBuffers } from '../../base/large-files.ts'
import type { OpenBackup } from '../../node/contract.ts'
import { refuseBody } from '../bodies/body.ts'
import { addRaftHeaders } from '../http/answer.ts'
import { beginCall } from '../http/min-index.ts'
import { type AddRoute, json } from '../http/route.ts'
import { nullable, SnapshotResponse, WaitQuery } from '../http/schemas.ts'
import { wasCutOff } from '../http/unsent.ts'
import type { ApiContext } from '../options.ts'
import { recordEvent } from '../store/recording.ts'

const chunkBytes = 256 * 1024

const TakenSnapshotResponse = Type.Object(
  {
    ...SnapshotResponse.properties,
    warning: nullable(Type.String(), 'What the snapshot lacks; null when it lacks nothing'),
  },
  { $id: 'TakenSnapshot' },
)
type TakenSnapshotResponse = Static<typeof TakenSnapshotResponse>

/** Adds the routes POST /v1/snapshot and GET /v1/snapshot. */
export function addSnapshot(route: AddRoute, context: ApiContext): void {
  const { node, cluster, logger } = context
  const common = {
    tag: 'cluster',
    query: WaitQuery,
    headers: ['raft-min-index'],
    problems: ['snapshot-failed', 'storage-full'],
  } as const

  route(
    'POST /v1/snapshot',
    {
      ...common,
      id: 'takeSnapshot',
      role: 'operator',
      summary: 'Take a snapshot on this node',
      answers: { 200: json('The newest snapshot, which is durable', TakenSnapshotResponse) },
    },
    async (request) => {
      await beginCall(node, request)
      refuseBody(request.headers)
      const { warning = null, ...snapshot } = await node.takeSnapshot()
      await recordEvent(context, request, ['take-snapshot'])
      return { ...snapshot, warning } satisfies TakenSnapshotResponse
    },
  )

  const content = { 'application/octet-stream': Type.Unknown() }
  route(
    'GET /v1/snapshot',
    {
      ...common,
      id: 'downloadSnapshot',
      problems: [...common.problems, 'set-aside'],
      role: 'operator',
      summary: 'Download a consistent backup',
      description:
        'It holds every write that was acknowledged before the request, unless no majority confirms that within 10 seconds. The answer then has `raft-snapshot-unconfirmed-after`.',
      answers: { 200: { description: 'The file of a snapshot that is taken for this request', content } },
      answerHeaders: [
        'raft-snapshot-index',
        'raft-snapshot-term',
        'raft-snapshot-warning',
        'raft-snapshot-unconfirmed-after',
      ],
      hasHead: false,
    },
    async (request, reply) => {
      await beginCall(node, request)
      const backup = await node.openBackup()
      const { index, term, sizeBytes, warning = null } = backup.snapshot
      const { unconfirmedAfter = null } = backup
      // Record the download in the audit of actions before the first byte is sent. Do so only after the snapshot is
      // taken, because a backup must not contain an action in progress.
      await recordEvent(context, request, ['download-backup'])
      const response = reply.raw
      response.once('close', () => {
        if (wasCutOff(request.socket))
          logger.warn({ index }, 'The client of a backup reads nothing: its connection is closed')
      })
      const headers = {
        'content-type': 'application/octet-stream',
        'content-length': sizeBytes,
        'content-disposition': `attachment; filename="${cluster}-${index}.snapshot"`,
        'cache-control': 'no-store',
        'raft-snapshot-index': index,
        'raft-snapshot-term': term,
        ...(unconfirmedAfter === null ? {} : { 'raft-snapshot-unconfirmed-after': unconfirmedAfter }),
        ...(warning === null ? {} : { 'raft-snapshot-warning': warning }),
      }
      const interrupted = (error: unknown) => logger.error({ error, index }, 'The download of a backup was interrupted')
      try {
        await sendFile(backup, response, () => {
          addRaftHeaders(reply.headers(headers).hijack(), context)
          response.writeHead(200, reply.getHeaders() as OutgoingHttpHeaders)
        })
      } catch (error) {
        interrupted(error)
        if (!reply.sent) throw error
        response.destroy()
      } finally {
        await backup.close().catch(interrupted)
      }
      return reply.hijack()
    },
  )
}

/**
 * Sends the backup's file as fast as the client takes it, until the client leaves. Throws if the file is truncated.
 * `begin` is called after the first read, so that an unreadable file still gets an error as its answer.
 */
async function sendFile(backup: OpenBackup, response: ServerResponse, begin: () => void): Promise<void> {
  const { sizeBytes } = backup.snapshot
  const buffers = new ChunkBuffers(chunkBytes)
  let position = 0
  do {
    if (response.destroyed) return
    const { bytes, release } = buffers.take(sizeBytes - position)
    const count = await backup.read(bytes, position)
    position += count
    if (count < bytes.length)
      throw new Error(`The snapshot file is truncated: ${sizeBytes - position} of its ${sizeBytes} bytes are missing`)
    if (!response.headersSent) begin()
    if (!(await write(response, bytes))) return
    release()
  } while (position < sizeBytes)
  response.end()
}

/** Resolves with true when the bytes have left this process, or with false when the connection has ended. */
function write(response: ServerResponse, bytes: Buffer): Promise<boolean> {
  const { socket } = response.req
  return new Promise((resolve) => {
    if (socket.destroyed) return resolve(false)
    // Node.js does not call back if the connection ends while the answer waits for an earlier one.
    const closed = () => resolve(false)
    socket.once('close', closed)
    response.write(bytes, (error) => {
      socket.off('close', closed)
      resolve(!error)
    })
  })
}
