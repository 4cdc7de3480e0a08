// `log verify` and `log dump`: show what a data directory holds, and whether the next start accepts it. They need no
// sidecar and change nothing.

import { resolve } from 'node:path'
import { exitCodes, FatalError, messageOf } from '../../server/base/errors.ts'
import { holderOf } from '../../server/storage/directory/directory-lock.ts'
import { inspectDirectory } from '../../server/storage/directory/inspect-directory.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { usageError } from '../failure.ts'
import type { OutputOptions, Printed } from '../sidecar-call.ts'
import { entryJson, entryLine } from './log-entry.ts'
import { nodeFinder, readPast } from './log-past.ts'
import type { Looked } from './log-report.ts'
import { logReport, logScreen } from './log-report.ts'

export interface DumpOptions extends OutputOptions {
  readonly from?: number
  readonly through?: number
}

export async function verifyLog(directory: string): Promise<Printed> {
  const looked = await look(directory)
  return { json: logReport(looked), text: logScreen(looked), exitCode: exitCodeOf(looked) }
}

/** Yields the report, then all entries that can be read. The exit code says nothing about past segments. */
export async function* dumpLog(directory: string, options: DumpOptions): AsyncGenerator<Printed> {
  const { json: isJson = false, from = 1, through = Number.MAX_SAFE_INTEGER } = options
  if (from > through) throw usageError(`--from ${from} is past --through ${through}`)
  const looked = await look(directory)
  const exitCode = exitCodeOf(looked)
  const past = await readPast(looked, from, through)
  const nodeOf = await nodeFinder(looked, past)
  const { problem: pastProblem } = past
  yield {
    json: { type: 'report', ...logReport(looked), ...(pastProblem !== null && { pastProblem }) },
    text: `${logScreen(looked)}\n${pastProblem === null ? '' : `${pastProblem}\n`}`,
    exitCode,
  }
  for (const entries of [past.entries, looked.inspection.entries(from, through)]) {
    for await (const entry of entries) {
      if (isJson) yield { json: entryJson(entry, nodeOf(entry)), text: '', exitCode }
      else yield { json: null, text: entryLine(entry, nodeOf(entry)), exitCode }
    }
  }
}

async function look(directory: string): Promise<Looked> {
  const path = resolve(directory)
  try {
    const heldBy = await holderOf(path)
    return {
      path,
      heldBy,
      inspection: await inspectDirectory({ disk: nodeDisk, directory: path, isHeld: heldBy !== null }),
    }
  } catch (error) {
    if (error instanceof FatalError) throw error
    const reason = messageOf(error)
    throw new FatalError(exitCodes.ioError, `Cannot read the data directory ${path}: ${reason}`, { cause: error })
  }
}

function exitCodeOf({ inspection }: Looked): number {
  return inspection.verdict.kind === 'damaged' ? exitCodes.dataError : cliExitCodes.ok
}
