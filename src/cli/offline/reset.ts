// `reset`: empties this node, so that it joins its cluster again. `reset --undo` puts old files back. Both keep the
// files that they replace.

import { basename } from 'node:path'
import { exitCodes, FatalError } from '../../server/base/errors.ts'
import type { DirectoryConfig } from '../../server/config/config.ts'
import { lastUsedIn, oldDirectoriesIn } from '../../server/recovery/old-directories.ts'
import { filesOfNode, isUndone, markJoinOnly, putBack, replaceFiles } from '../../server/recovery/replace-files.ts'
import type { CliEnvironment } from '../environment.ts'
import type { Printed } from '../sidecar-call.ts'
import { type Replacement, replacing, whatIsKept } from './holding.ts'

type Warn = (sentence: string) => void

/** Many messages suggest a plain `raft-sidecar reset`, but a shell does not have the settings of a service. */
export function settingsOf(environment: CliEnvironment, instance: string | null): DirectoryConfig {
  try {
    return environment.directoryConfig(instance)
  } catch (cause) {
    if (instance !== null || !(cause instanceof FatalError)) throw cause
    const advice =
      'Cannot reset without the settings of the node. For the service raft-sidecar@NAME, add --instance NAME.'
    throw new FatalError(cause.exitCode, `${advice} ${cause.message}`, { cause })
  }
}

export function reset({ nodeId: name, dataDir, members, join }: DirectoryConfig, warn: Warn): Promise<Printed> {
  if (members === null && join === null) {
    const message = `Cannot reset ${name}: it would not find its cluster. Nothing was changed. Set MEMBERS or JOIN.`
    throw new FatalError(exitCodes.configuration, message)
  }
  return replacing(dataDir, warn, async (replacement) => {
    const { disk, oldName, oldDirectory } = replacement
    warn(`${name} will have only the data of the cluster that it joins. ${whatIsKept(replacement)}`)
    await replaceFiles(replacement, oldName, (path) => markJoinOnly(disk, path))
    const text = `Emptied ${dataDir}. Start ${name}: it waits until it can join a cluster, and never founds one.`
    return { json: { dataDir, node: name, oldDirectory }, text }
  })
}

/** `wanted` is the name or the path of an old directory. Null: the files from before the last command. */
export function undo({ nodeId: name, dataDir }: DirectoryConfig, wanted: string | null, warn: Warn): Promise<Printed> {
  return replacing(dataDir, warn, async (replacement) => {
    const { disk, oldName, oldDirectory } = replacement
    const choices = async () => {
      const names = await oldDirectoriesIn(disk, dataDir)
      return names.length === 0 ? '' : ` For other files, add one of these names after --undo: ${names.join(', ')}.`
    }
    if (wanted === null && (await isUndone(replacement))) {
      const text = `The last restore, recovery or reset of ${dataDir} is undone.${await choices()}`
      return { json: { dataDir, node: name, from: null, oldDirectory: null }, text }
    }
    const from = wanted === null ? await lastUsedIn(disk, dataDir) : basename(wanted)
    if (from === null || !(await isOldDirectoryWithFiles(replacement, from))) {
      const problem = `${dataDir} has no old files${from === null ? '' : ` in ${from}`}`
      throw new FatalError(exitCodes.dataError, `Cannot undo: ${problem}. Nothing was changed.${await choices()}`)
    }
    const kept = oldDirectory === null ? '' : ` The current files will be kept in ${oldDirectory}.`
    warn(`${name} will return to the files in ${from}, without what was written since.${kept}`)
    await putBack(replacement, { from, to: oldName })
    const text = `${dataDir} has the files of ${from} again.${await choices()}`
    return { json: { dataDir, node: name, from, oldDirectory }, text }
  })
}

async function isOldDirectoryWithFiles({ disk, directory }: Replacement, name: string): Promise<boolean> {
  if (!(await oldDirectoriesIn(disk, directory)).includes(name)) return false
  return (await filesOfNode(disk, `${directory}/${name}`)).length > 0
}
