// Standard output. Text that could not be written is an error, because a script would take a part of the answer for the
// whole.

import { fstatSync, writeSync } from 'node:fs'
import { exitCodes, FatalError, hasCode, messageOf } from '../server/base/errors.ts'

/**
 * Returns a promise when the reader is slow. Throws FatalError when a file cannot hold the text. A reader that stops
 * early, as `head` does, ends the program without an error, unless the text `mustArrive`.
 */
export type Write = (text: string | Uint8Array, options?: { readonly mustArrive: true }) => void | Promise<void>

export function openOutput(): Write {
  const { stdout } = process
  let mustArrive = false
  stdout.on('error', (error) => {
    if (hasCode(error, 'EPIPE') && !mustArrive) process.exit()
    process.stderr.write(`raft-sidecar: ${cannotWrite(error).message}\n`)
    process.exit(exitCodes.ioError)
  })
  const stats = fstatSync(stdout.fd)
  if (stdout.isTTY || stats.isFIFO() || stats.isSocket()) {
    return (text, options) => {
      mustArrive ||= options?.mustArrive === true
      // After an error, the promise stays open, so that the caller announces no success before the program ends.
      if (mustArrive) return new Promise((resolve) => stdout.write(text, (error) => error || resolve()))
      if (!stdout.write(text)) return new Promise((resolve) => stdout.once('drain', resolve))
    }
  }
  // For files, the stream of Node ignores that a write ends early because the disk is full.
  return (text) => {
    const bytes = Buffer.from(text)
    try {
      for (let written = 0; written < bytes.length;) written += writeSync(stdout.fd, bytes, written)
    } catch (error) {
      throw cannotWrite(error)
    }
  }
}

function cannotWrite(cause: unknown): FatalError {
  const message = `The output is incomplete, because it cannot be written: ${messageOf(cause)}`
  return new FatalError(exitCodes.ioError, message, { cause })
}
