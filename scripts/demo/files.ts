// Finds the files below a folder, and makes tasks of them.

import { access, constants, lstat, opendir } from 'node:fs/promises'
import { join, relative } from 'node:path'

export interface NewTask {
  readonly id: string
  /** Relative to the folder. */
  readonly path: string
}

const skipped = new Set(['node_modules', '.git'])
/** A worker holds the files of its running tasks in memory. */
const largestBytes = 16 * 1024 * 1024

/** At most `limit` readable files, in the order of their paths. */
export async function filesBelow(folder: string, limit: number): Promise<string[]> {
  const files: string[] = []
  const directories = [folder]
  for (
    let directory = directories.pop();
    directory !== undefined && files.length < limit;
    directory = directories.pop()
  ) {
    for await (const entry of await opendir(directory)) {
      const path = join(directory, entry.name)
      if (entry.isDirectory() && !skipped.has(entry.name)) directories.push(path)
      if (entry.isFile() && (await canHash(path))) files.push(relative(folder, path))
    }
  }
  return files.sort().slice(0, limit)
}

/** The task of an unreadable file would be tried again for minutes. */
async function canHash(path: string): Promise<boolean> {
  try {
    await access(path, constants.R_OK)
    return (await lstat(path)).size <= largestBytes
  } catch {
    return false
  }
}

/** Repeats the files until there are enough tasks. */
export function tasksOf(files: readonly string[], count: number): NewTask[] {
  const tasks: NewTask[] = []
  while (tasks.length < count) {
    for (const path of files.slice(0, count - tasks.length)) tasks.push({ id: `t${tasks.length + 1}`, path })
  }
  return tasks
}
