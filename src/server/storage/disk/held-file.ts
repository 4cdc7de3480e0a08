// Keeps a large file of the real disk open while its name is removed, so that its space can be freed in steps
// (base/large-files.ts). Wherever that is in doubt, the file is left to the operating system, which frees it at once.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { constants, lstat, open, statfs } from 'node:fs/promises'
import type { HeldFile } from '../../base/large-files.ts'

const stepBytes = 4 * 1024 * 1024
/** A file up to this size, such as a log segment, is freed about as quickly as it could be checked for readers. */
const smallBytes = 16 * 1024 * 1024
/** ext4 and XFS. Most others free space in the background, or may have readers on other machines. */
const fileSystems = [0xef53, 0x58465342]

/** `takeName` removes or replaces the file at `path`. Resolves with that file, or with null if it needs no steps. */
export async function holdDuring(path: string, takeName: () => Promise<void>): Promise<HeldFile | null> {
  const file = await holdFile(path)
  try {
    await takeName()
    return file
  } catch (error) {
    await file?.close()
    throw error
  }
}

async function holdFile(path: string): Promise<HeldFile | null> {
  try {
    const stats = await lstat(path)
    if (process.platform !== 'linux' || !stats.isFile() || stats.size <= smallBytes) return null
    if (!fileSystems.includes((await statfs(path)).type)) return null
    const file = await open(path, constants.O_RDWR | constants.O_NOFOLLOW)
    return {
      sizeBytes: stats.size,
      stepBytes,
      isInUse: async () => (await file.stat()).nlink > 0 || !(await isOnlyDescriptor(file.fd)),
      async shorten(sizeBytes) {
        await file.truncate(sizeBytes)
        // Otherwise the journal would collect many steps, and free their blocks together.
        await file.datasync()
      },
      close: () => file.close(),
    }
  } catch {
    return null
  }
}

/**
 * Whether it is certain that no process has this file open otherwise. For example, rsync may still be copying an old
 * backup. Linux grants a write lease only on a file that is open once. Node.js cannot ask for a lease, so Perl does,
 * as Debian and Ubuntu always include it. A search of /proc would miss the open files of other users.
 */
async function isOnlyDescriptor(descriptor: number): Promise<boolean> {
  const [setLease, writeLease, noLease] = [1024, 1, 2]
  const program = `fcntl(STDIN, ${setLease}, ${writeLease}) && fcntl(STDIN, ${setLease}, ${noLease}) or exit 1`
  try {
    const perl = spawn('/usr/bin/perl', ['-e', program], { stdio: [descriptor, 'ignore', 'ignore'], env: {} })
    return (await once(perl, 'exit'))[0] === 0
  } catch {
    return false
  }
}
