// POST /v1/snapshot takes a snapshot on this node, GET /v1/snapshot streams one as a backup. The file is open only
// during the download, and is read only as fast as the client takes it.

import { Readable } from 'node:stream'
import { type Static, Type } from 'typebox'
import type { OpenBackup } from '../../node/contract.ts'
import { refuseBody } from '../bodies/body.ts'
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
      // The stream reads the file only as fast as the client takes it.
      const parts = Readable.from(partsOf(backup), { objectMode: false, highWaterMark: chunkBytes })
      const interrupted = (error: unknown) => logger.error({ error, index }, 'The download of a backup was interrupted')
      parts.on('error', interrupted).once('close', () => backup.close().catch(interrupted))
      const response = reply.raw
      // The client may have left while the snapshot was taken.
      if (response.destroyed) {
        parts.destroy()
        return reply.hijack()
      }
      response.once('close', () => {
        if (wasCutOff(request.socket))
          logger.warn({ index }, 'The client of a backup reads nothing: its connection is closed')
      })
      return reply
        .headers({
          'content-type': 'application/octet-stream',
          'content-length': sizeBytes,
          'content-disposition': `attachment; filename="${cluster}-${index}.snapshot"`,
          'cache-control': 'no-store',
          'raft-snapshot-index': index,
          'raft-snapshot-term': term,
          ...(unconfirmedAfter === null ? {} : { 'raft-snapshot-unconfirmed-after': unconfirmedAfter }),
          ...(warning === null ? {} : { 'raft-snapshot-warning': warning }),
        })
        .send(parts)
    },
  )
}

/** Yields the backup's file in chunks. Throws if the file is truncated. */
async function* partsOf(backup: OpenBackup): AsyncGenerator<Buffer> {
  const { sizeBytes } = backup.snapshot
  for (let position = 0; position < sizeBytes; ) {
    const chunk = Buffer.allocUnsafeSlow(Math.min(chunkBytes, sizeBytes - position))
    const count = await backup.read(chunk, position)
    position += count
    if (count < chunk.length)
      throw new Error(`The snapshot file is truncated: ${sizeBytes - position} of its ${sizeBytes} bytes are missing`)
    yield chunk
  }
}
