// Chooses the old directory that `reset --undo` puts back. An undo that is repeated changes nothing, so a runbook can
// be pasted again after it has reached only some machines.

import { lastUsedIn, oldDirectoriesIn } from './old-directories.ts'
import { filesOfNode, type HeldDirectory, isPutBack, isUndone } from './replace-files.ts'

export type UndoPlan =
  | { readonly type: 'put-back'; readonly from: string }
  | { readonly type: 'undone' }
  | { readonly type: 'missing'; readonly from: string | null }

/**
 * Chooses the old directory that an undo puts back: `wanted`, or if that is null, the files from before the last
 * command.
 */
export async function planUndo(held: HeldDirectory, wanted: string | null): Promise<UndoPlan> {
  const { disk, directory } = held
  if (wanted === null && (await isUndone(held))) return { type: 'undone' }
  const from = wanted ?? (await lastUsedIn(disk, directory))
  if (from === null) return { type: 'missing', from }
  const exists = (await oldDirectoriesIn(disk, directory)).includes(from)
  if (exists && (await filesOfNode(disk, `${directory}/${from}`)).length > 0) return { type: 'put-back', from }
  return (await isPutBack(held, from)) ? { type: 'undone' } : { type: 'missing', from }
}
