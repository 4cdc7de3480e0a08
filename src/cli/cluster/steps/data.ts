// The steps that replace the files of a stopped node. They use the code of `restore`, `recover` and `reset`, which only
// ever renames data.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { exitCodes } from '../../../server/base/errors.ts'
import { loadInstanceDirectoryConfig } from '../../../server/config/config.ts'
import { nextOldName } from '../../../server/recovery/old-directories.ts'
import { markJoinOnly, replaceFiles, rollBack } from '../../../server/recovery/replace-files.ts'
import { nodeDisk } from '../../../server/storage/disk/node-disk.ts'
import { joinOnlyName } from '../../../server/storage/small-files/newcomer-file.ts'
import { failureReportOf, nowhere } from '../../failure.ts'
import { askNodes } from '../../offline/ask-nodes.ts'
import { holding, replacing } from '../../offline/holding.ts'
import { describeObjections } from '../../offline/new-cluster.ts'
import { recoverTo, tryRecovery } from '../../offline/recover.ts'
import { restore } from '../../offline/restore.ts'
import { tryRestore } from '../backup.ts'
import { inspectFiles } from '../observe/data.ts'
import type { MachineAction, SourceTrial, TrialOutcome } from '../plan/plan.ts'
import { createDataDirectory, dataDirectoryOf, type ServiceLayout, savedText, saveText } from '../service.ts'
import { endHold, holdNode } from './unit.ts'

/** The plan has already shown what these commands would warn of. */
function warn(): void {}

/** Remembers where the log has ended, so that a repeat after a reboot can tell that the old cluster has run on. */
export async function holdForGoingBack(service: ServiceLayout, command: string): Promise<void> {
  await holdNode(service, { kind: 'going-back', command })
  saveText(service.awaited, null)
  const { data } = await inspectFiles(dataDirectoryOf(service))
  if (data !== null && JSON.parse(savedText(service.firstTry) ?? '{}').cluster !== data.cluster)
    saveText(service.firstTry, JSON.stringify({ cluster: data.cluster, last: data.last }))
}

async function whileHeld(service: ServiceLayout, work: (directory: string) => Promise<unknown>): Promise<void> {
  const wasHeld = existsSync(service.hold)
  if (!wasHeld) await holdNode(service, { kind: 'step', command: 'raft-sidecar cluster apply' })
  await work(createDataDirectory(service)).finally(() => wasHeld || endHold(service))
}

export function rollBackFiles(service: ServiceLayout): Promise<void> {
  return whileHeld(service, (directory) => holding(directory, rollBack))
}

export function setFilesAside(service: ServiceLayout): Promise<void> {
  return whileHeld(service, async (directory) => {
    if ((await nodeDisk.list(directory)).join() === joinOnlyName) return
    const oldName = await nextOldName(nodeDisk, directory, Date.now())
    await holding(directory, (held) => replaceFiles(held, oldName, (path) => markJoinOnly(held.disk, path)))
  })
}

export async function trySource(
  service: ServiceLayout,
  { source, settings }: SourceTrial,
  uploads: string,
): Promise<TrialOutcome> {
  const directory = dataDirectoryOf(service, settings)
  if (source.kind === 'restore') {
    const sent = `${uploads}/backup`
    const outcome = await tryRestore(source.backup === null ? service.backups : sent, { source, settings }, directory)
    // The operator knows the files by the path of `--backup`.
    return JSON.parse(JSON.stringify(outcome), (_, value) =>
      typeof value === 'string' ? value.replaceAll(sent, () => String(source.backup)) : value,
    )
  }
  try {
    const { last, warnings } = await tryRecovery(join(directory, source.old ?? ''), source.without)
    const timestamp = new Date(last.timestampMs).toISOString()
    return { last: { index: last.index, term: last.term }, timestamp, text: warnings.join('\n') }
  } catch (error) {
    const { exitCode, message } = failureReportOf(error, nowhere)
    if (exitCode === exitCodes.software) throw error
    return { refusal: message }
  }
}

/** The origin goes into the note of `--keep-as`, which appears together with the new files. */
export function beginNewCluster(
  service: ServiceLayout,
  { source, origin, above }: Extract<MachineAction, { type: 'begin' }>,
  uploads: string,
): Promise<void> {
  return whileHeld(service, async (directory) => {
    const config = { ...loadInstanceDirectoryConfig(service.name), dataDir: directory }
    const keepAs = await nextOldName(nodeDisk, directory, Date.now())
    const options = { keepAs, choice: JSON.stringify(origin), above, askNodes, warn }
    const { exitCode, json, text } =
      source.kind === 'restore'
        ? await restore(config, source.backup === null ? service.backups : `${uploads}/backup`, {
            ...source,
            ...options,
            replace: true,
          })
        : await replacing(directory, { ...options, command: 'recover' }, (replacement) =>
            recoverTo(
              { source: join(directory, source.old ?? ''), target: directory, replacement },
              { ...source, ...options, acceptLoss: true, settings: async () => config },
            ),
          )
    // The text of `restore` and `recover` offers --force, which this command does not have.
    const { objections } = (json ?? {}) as { readonly objections?: readonly string[] }
    if (exitCode !== undefined) throw new Error(objections?.length ? describeObjections(objections) : text)
  })
}
