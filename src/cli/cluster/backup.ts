// Tries out a restore without changing anything. The operator's computer does that for the files of `--backup`, and
// then sends only those that the restore needs. A machine does it for what it was sent, or for its own backups.

import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { crc32 } from 'node:zlib'
import { exitCodes, messageOf } from '../../server/base/errors.ts'
import { readGivenDirectory } from '../../server/recovery/backups/directory.ts'
import { BeyondFiles } from '../../server/recovery/refusals.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { failureReportOf, nowhere, usageError } from '../failure.ts'
import { summarizePlan } from '../offline/plan-text.ts'
import { lackOfState } from '../offline/restore.ts'
import { readPlan } from '../offline/until.ts'
import { hasHooks, type SettingValues } from './file.ts'
import type { RestoreSource, TrialOutcome } from './plan/plan.ts'

/** Finds out what `--backup` is, and digests its content. Machines keep that digest, so its rule must not change. */
export async function readBackup(path: string): Promise<{ readonly isFile: boolean; readonly digest: string }> {
  try {
    const isFile = !(await stat(path)).isDirectory()
    const names = isFile ? [] : (await readdir(path)).filter((name) => /^[^.\n].*\.(snapshot|log)$/.test(name))
    const files = isFile ? [path] : names.sort().map((name) => join(path, name))
    if (files.length === 0) throw new Error('it has no file that ends in .snapshot. Subdirectories do not count')
    const hash = createHash('sha256')
    for (const file of files) for await (const chunk of createReadStream(file)) hash.update(chunk)
    return { isFile, digest: hash.digest('hex') }
  } catch (error) {
    throw usageError(`Cannot read the backup ${path}: ${messageOf(error)}`)
  }
}

/** `directory` has the node's files. It is null on the operator's computer. */
export async function tryRestore(
  path: string,
  { source, settings }: { readonly source: RestoreSource; readonly settings: SettingValues },
  directory: string | null,
): Promise<TrialOutcome> {
  try {
    if (directory === null && source.until !== undefined && !(await stat(path)).isDirectory())
      return { refusal: `${path} is one backup, without a log.`, files: [path] }
    const plan = await readPlan(path, { ...source, dryRun: true, warn() {} }, directory)
    await plan.close()
    const { last, known, files, backup } = plan
    const { history, lastIncluded } = backup.verified.metadata
    if (backup.verified.cluster !== crc32(settings.CLUSTER ?? 'default'))
      return { refusal: `${backup.path} is not from the cluster ${settings.CLUSTER}. Give another backup.` }
    const said = summarizePlan({ ...plan, losesCurrent: false }, source.listenerAt)
    const summary = hasHooks(settings) && !plan.hasState ? { ...said, keeps: `${said.keeps} ${lackOfState}` } : said
    return {
      last: { index: last.index, term: last.term },
      timestamp: new Date(last.timestampMs).toISOString(),
      summary,
      begins: history?.[0]?.from ?? lastIncluded.index,
      ...(directory === null && { known, files }),
    }
  } catch (error) {
    const { exitCode, message } = failureReportOf(error, nowhere)
    if (exitCode === exitCodes.software) throw error
    if (!(error instanceof BeyondFiles) || directory !== null) return { refusal: message }
    return { refusal: message, files: error.backups, known: (await readGivenDirectory(nodeDisk, path)).known }
  }
}

/** The name under which a file of a directory is sent. It leaves out what a download or a copy has added. */
export function nameOnMachine(path: string): string {
  const name = basename(path)
  return name.endsWith('.snapshot')
    ? name.replace(/[^\w.+-]/g, '_')
    : `${/(?<!\d)\d{16}-\d{16}(?!\d)/.exec(name)?.[0]}.log`
}
