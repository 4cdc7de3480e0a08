// The body of a restore, checked against the header `raft-length`. A proxy or a middleware can shorten a body without
// an error. `restore` may stop reading early and cannot be undone, so it is not called with a body of another length.

import { randomUUID } from 'node:crypto'
import { type FileHandle, open, unlink } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openHookBody } from './hook-body.ts'
import { Refusal } from './reply.ts'

type Parts = AsyncIterable<Uint8Array>

/** A larger state that must be received first waits in a temporary file. */
const maxMemoryBytes = 32 * 1024 * 1024

/** Calls `use` with the parts of the state. Throws Refusal if their length is wrong. */
export async function receiveState(request: IncomingMessage, use: (parts: Parts) => unknown): Promise<unknown> {
  const text = request.headers['raft-length']
  const body = openHookBody(request)
  if (typeof text !== 'string' || !/^[0-9]{1,15}$/.test(text))
    throw new Refusal(400, 'The header raft-length is not a number of bytes')
  const sizeBytes = Number(text)
  const parts = counted(body ?? fromList([]), sizeBytes)
  // The HTTP parser enforces Content-Length, so a body that nothing else has touched needs no copy.
  const isUntouched = request.readableFlowing === null && !request.readableDidRead
  if (isUntouched && request.headers['content-length'] === text) return await use(parts)

  const file = sizeBytes > maxMemoryBytes ? await openTemporaryFile() : null
  try {
    const list: Uint8Array[] = []
    for await (const part of parts) await (file === null ? list.push(part) : file.appendFile(part))
    return await use(file?.createReadStream({ start: 0, autoClose: false }) ?? fromList(list))
  } finally {
    await file?.close()
  }
}

/** Throws instead of ending if the length is wrong. A loop that stops early waits for the rest, and throws too. */
function counted(body: Parts, sizeBytes: number): AsyncIterableIterator<Uint8Array> {
  const parts = body[Symbol.asyncIterator]()
  let readBytes = 0
  return {
    async next() {
      let step = await parts.next()
      for (; !step.done; step = await parts.next()) {
        readBytes += step.value.length
        if (readBytes <= sizeBytes) return step
      }
      if (readBytes === sizeBytes) return step
      throw new Refusal(
        400,
        `Cannot restore the snapshot: ${readBytes} bytes have arrived, but raft-length is ${sizeBytes}. ` +
          'Mount the hooks before any body parser, and let no proxy change the body.',
      )
    },
    async return() {
      while (!(await this.next()).done);
      return { done: true, value: undefined }
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}

async function* fromList(list: Uint8Array[]): Parts {
  yield* list
}

/** The file has no name, so a crash leaves no copy of the state. Null on a read-only disk, as in many containers. */
async function openTemporaryFile(): Promise<FileHandle | null> {
  const path = join(tmpdir(), `raft-snapshot-${randomUUID()}`)
  const file = await open(path, 'wx+', 0o600).catch(() => null)
  if (file !== null) await unlink(path)
  return file
}
