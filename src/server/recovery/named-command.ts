// `--keep-as` names the `old-…` directory in which `restore`, `recover` or `reset` keeps the replaced files. So one
// name finds those files on every machine.
//
// A command runs only once with each name, because a restored node accepts writes immediately. If the operator repeated
// an interrupted runbook, a second restore would lose those writes. An undo needs no such name, because it already
// names the old directory that it goes back to.

import { exitCodes, FatalError } from '../base/errors.ts'
import { isOldDirectoryName, replacingName } from '../storage/directory/judge-directory.ts'
import { createDurably, type Disk, readWhole, unlessMissing } from '../storage/disk/disk.ts'
import { metafileName, readMetafile } from '../storage/small-files/metafile.ts'
import { nextOldName, oldDirectoriesIn, oldNameAt, timeOfOldName } from './old-directories.ts'
import { commandNoteName } from './replace-files.ts'

export type ReplacingCommand = 'restore' | 'recover' | 'reset'

export interface NamedCommand {
  readonly command: ReplacingCommand
  /** The argument that determines the command's result, such as the point in time of a restore. */
  readonly choice?: string | undefined
  /** Name of the old directory for the current files. */
  readonly name: string
  readonly unixMs: number
}

/**
 * Whether this command has already run with this `--keep-as` name, and has created the current files. Rejects with
 * FatalError when the name is invalid, sorts before an existing name, or was used by another command.
 */
export async function hasRun(disk: Disk, directory: string, named: NamedCommand): Promise<boolean> {
  const { command, name, unixMs } = named
  const refusal = (problem: string, example: string) => {
    const message = `Cannot keep the files as ${name}: ${problem}. Nothing was changed. Give a new name, such as ${example}.`
    return new FatalError(exitCodes.dataError, message)
  }
  // The names of later `old-…` directories must sort after this name, so a year from 9000 on is refused.
  if (!isOldDirectoryName(name) || oldNameAt(timeOfOldName(name)) !== name || name >= 'old-9')
    throw refusal('the name must be "old-" and a time in UTC', oldNameAt(unixMs))
  const names = (await disk.list(directory).catch(unlessMissing)) ?? []
  // An interrupted command is rolled back, so it does not count as having run.
  if (names.length === 0 || names.includes(replacingName)) return false
  const [newest = ''] = await oldDirectoriesIn(disk, directory)
  const [note, notedName] = await readNote(disk, directory)
  // On an empty machine, a command keeps no files under its name. Only its note shows that it has run.
  if (name > newest && name !== notedName) return false
  const example = await nextOldName(disk, directory, unixMs)
  // Refuse a name that sorts before an existing `old-…` directory. The order of the names decides which log a restore
  // continues.
  if (name < newest) throw refusal(`${directory} already has the later ${newest}`, example)
  const hasBegunCluster =
    names.includes(metafileName) && (await readMetafile(disk, directory)).identity.joinedIndex === 0
  if (hasBegunCluster === (command === 'reset')) throw refusal('another command has used that name', example)
  if (note && note !== noteOf(named)) throw refusal(`\`${note.trim()}\` has used that name`, example)
  // If the command was killed before its last sync, a power cut would bring its marker back, and no node would start.
  await disk.syncDirectory(directory)
  return true
}

/**
 * Rejects with FatalError if a recovery has already gone back to the old directory `old`. A later command may have
 * moved the files of that recovery into another old directory.
 */
export async function refuseRepeatedUndo(
  disk: Disk,
  directory: string,
  { old, unixMs }: { readonly old: string; readonly unixMs: number },
): Promise<void> {
  const later = (await oldDirectoriesIn(disk, directory)).filter((name) => name > old)
  for (const path of [directory, ...later.map((name) => `${directory}/${name}`)]) {
    const [note] = await readNote(disk, path)
    if (note !== noteOf({ command: 'recover', choice: old })) continue
    // As in `hasRun`, the earlier command may have been killed before its last sync.
    await disk.syncDirectory(directory)
    const problem = `Cannot recover ${directory}/${old} again: this machine has already gone back to those files`
    const advice = `To keep the writes since then, start the nodes. To lose them, add --keep-as ${await nextOldName(disk, directory, unixMs)}.`
    throw new FatalError(exitCodes.dataError, `${problem}. Nothing was changed. ${advice}`)
  }
}

/** Returns the lines of the file that records which command created the files in this directory. */
async function readNote(disk: Disk, path: string): Promise<readonly string[]> {
  return String((await readWhole(disk, `${path}/${commandNoteName}`).catch(unlessMissing)) ?? '').split('\n')
}

/** Writes a file into the new directory that records which command created it. */
export function saveCommandNote(
  disk: Disk,
  path: string,
  named: Pick<NamedCommand, 'command' | 'choice' | 'name'>,
): Promise<void> {
  const text = `${noteOf(named)}\n${named.name}\n`
  return createDurably(disk, path, commandNoteName, (file) => file.write(Buffer.from(text), 0))
}

/** The first line of the file that records which command created a directory. From 0.10 on, the name follows. */
function noteOf({ command, choice = '' }: Pick<NamedCommand, 'command' | 'choice'>): string {
  return `${command} ${choice.replaceAll('\n', ' ')}`
}
