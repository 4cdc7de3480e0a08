// The last log line of a node that fails: JSON with the exit code, and with the stack unless the cause is a setting or
// another process. The line holds no user data, because it is sent with bug reports.

import { ApplyError, type ExitCode, exitCodes, FatalError } from '../base/errors.ts'
import { InvariantError } from '../raft/assert.ts'
import { describeBug } from '../telemetry/bug-report.ts'

export interface LastLine {
  readonly message: string
  readonly fields: { readonly event: 'fatal'; readonly exitCode: ExitCode; readonly stack?: string } & Record<
    string,
    unknown
  >
}

/** Returns the message and the fields of the last log line of a process that ends with this error. */
export function lastLineOf(error: unknown): LastLine {
  if (error instanceof FatalError && (error.exitCode !== exitCodes.software || error.cause === undefined))
    return lineOfExpectedError(error)
  const cause = error instanceof FatalError ? error.cause : error
  const entry = error instanceof ApplyError ? error.entry : null
  // Outside the store, the message of an InvariantError is safe to log: it names only indexes, terms and members.
  const { summary, stack } = describeBug(cause, entry === null && cause instanceof InvariantError)
  const fields = { event: 'fatal', exitCode: exitCodes.software, cause: summary, stack } as const
  if (entry === null) return { fields, message: `Stopped because of a bug. Report it with this line. ${summary}` }
  const what = `the store cannot apply entry ${entry.index} (${entry.op ?? entry.kind})`
  const advice = `A restart meets the same entry again. If every node has stopped, \`raft-sidecar recover --without ${entry.index}\` on one of them continues without it. Keep the data directory, and report the bug with this line`
  return { fields: { ...fields, entry }, message: `Stopped because of a bug: ${what}. ${advice}. ${summary}` }
}

/** Returns the last log line for a FatalError. Only software, disk and data errors get a stack. */
function lineOfExpectedError(error: FatalError): LastLine {
  const { exitCode, message, cause } = error
  const hasStack = exitCode === exitCodes.software || exitCode === exitCodes.ioError || exitCode === exitCodes.dataError
  const stack = hasStack ? { stack: describeBug(error, true).stack } : {}
  return { fields: { event: 'fatal', exitCode, cause: String(cause ?? ''), ...stack }, message }
}
