// Errors for a data directory that cannot be trusted. The process then serves nothing from it and repairs nothing.

import { AssertionError } from 'node:assert/strict'
import { exitCodes, FatalError, hasCode, messageOf } from '../base/errors.ts'
import { isDiskFull } from './disk/disk.ts'

const usualRemedy =
  'Restore the file from a copy of the same moment, or run `raft-sidecar reset` and let this node join again as a new member.'

export const shortLogRemedy =
  'If the other members accept writes, run `raft-sidecar reset`, and let this node join again. ' +
  'Restore a backup, or give up these entries with `raft-sidecar recover`, only if no other member has the data.'

/** Durable bytes are not what was written, or a file does not belong where it is. */
export class DamageError extends FatalError {
  readonly path: string
  /** Byte offset of the damage in the file. Null when the file is intact but misplaced, or missing. */
  readonly offset: number | null
  readonly problem: string
  readonly remedy: string

  constructor(path: string, offset: number | null, problem: string, remedy: string) {
    const what = offset === null ? `Cannot use ${path}.` : `Cannot use ${path}: damaged at offset ${offset}.`
    super(exitCodes.dataError, `${what} ${problem} ${remedy}`)
    this.name = 'DamageError'
    this.path = path
    this.offset = offset
    this.problem = problem
    this.remedy = remedy
  }

  /** Whether the remedy may set this node's data aside. */
  get advisesReset(): boolean {
    return this.remedy === usualRemedy || this.remedy === shortLogRemedy
  }
}

/** Creates the error for a file whose bytes differ from what was written. */
export function damaged(path: string, offset: number, problem: string, remedy = usualRemedy): DamageError {
  return new DamageError(path, offset, problem, remedy)
}

/** Creates the error for a file that is intact but does not belong in this directory. */
export function misplaced(path: string, problem: string, remedy = usualRemedy): DamageError {
  return new DamageError(path, null, problem, remedy)
}

/** Turns an error of the disk into one that ends the process. Returns a FatalError unchanged. */
export function diskFailure(attempt: string, cause: unknown): FatalError {
  if (cause instanceof FatalError) return cause
  const reason = messageOf(cause)
  if (cause instanceof AssertionError) {
    return new FatalError(exitCodes.software, `Cannot ${attempt}: ${reason}. This is a bug in raft-sidecar.`, {
      cause,
    })
  }
  if (hasCode(cause, 'EACCES') || hasCode(cause, 'EPERM')) {
    const remedy = 'Its files belong to another user: give them to the user that runs this process, with `chown`.'
    return new FatalError(exitCodes.configuration, `Cannot ${attempt}: ${reason}. ${remedy}`, { cause })
  }
  if (hasCode(cause, 'ENOTDIR')) {
    const remedy = 'A part of this path is a file: set DATA_DIR to a directory.'
    return new FatalError(exitCodes.configuration, `Cannot ${attempt}: ${reason}. ${remedy}`, { cause })
  }
  const consequence = isDiskFull(cause)
    ? 'Free some disk space, and start again.'
    : 'The process must stop: only the next start can tell what the disk holds.'
  return new FatalError(exitCodes.ioError, `Cannot ${attempt}: ${reason}. ${consequence}`, { cause })
}
