// Standard output. Text that could not be written is an error, because a script would take a part of the answer for the
// whole.

import { fstatSync, writeSync } from 'node:fs'
import { exitCodes, FatalError, hasCode, messageOf } from '../server/base/errors.ts'

/** Returns a promise when the reader is slow. Throws FatalError when a file cannot hold the text. */
export type Write = (text: string | Uint8Array) => void | Promise<void>

export function openOutput(): Write {
  const { stdout } = process
  stdout.on('error', (error) => {
    // The reader has closed the pipe, as `head` does.
    if (hasCode(error, 'EPIPE')) process.exit()
    process.stderr.write(`raft-sidecar: ${cannotWrite(error).message}\n`)
    process.exit(exitCodes.ioError)
  })
  const stats = fstatSync(stdout.fd)
  if (stdout.isTTY || stats.isFIFO() || stats.isSocket()) {
    return (text) => {
      if (!stdout.write(text)) return new Promise((resolve) => stdout.once('drain', resolve))
    }
  }
  // For files, the stream of Node ignores that a write ends early because the disk is full.
  return (text) => {
    const bytes = Buffer.from(text)
    try {
      for (let written = 0; written < bytes.length; ) written += writeSync(stdout.fd, bytes, written)
    } catch (error) {
      throw cannotWrite(error)
    }
  }
}

function cannotWrite(cause: unknown): FatalError {
  const message = `The output is incomplete, because it cannot be written: ${messageOf(cause)}`
  return new FatalError(exitCodes.ioError, message, { cause })
}
