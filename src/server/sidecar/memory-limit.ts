// The memory that the cgroups of this process allow. Node.js reads only the limit of the process's own cgroup, but the
// kernel also enforces those of its parents, such as MemoryMax= of a systemd slice.

import { readFileSync } from 'node:fs'

const unlimited = Number.POSITIVE_INFINITY

/** Returns the lowest memory limit of this process's cgroup and its parents, or Infinity if there is none. */
export function memoryLimitBytes(): number {
  return Math.min(process.constrainedMemory() || unlimited, parentLimitBytes())
}

/** Returns the lowest memory limit of this process's visible parent cgroups, or Infinity if they have none. */
export function parentLimitBytes(read = readOrNothing): number {
  const groups = read('/proc/self/cgroup')
  const version1 = /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m.exec(groups)?.[1]
  const names = (version1 ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '').split('/').filter((name) => name !== '')
  const [root, files] =
    version1 === undefined
      ? ['/sys/fs/cgroup', ['memory.max', 'memory.high']]
      : ['/sys/fs/cgroup/memory', ['memory.limit_in_bytes']]
  // With cgroups v1, a container sees its own cgroup as the root, and Node.js has already read that cgroup's limit.
  if (version1 !== undefined && read([root, ...names, files[0]].join('/')) === '') return unlimited
  let lowest = unlimited
  for (let depth = 0; depth < names.length; depth++)
    for (const file of files)
      lowest = Math.min(lowest, Number(read([root, ...names.slice(0, depth), file].join('/'))) || unlimited)
  return lowest
}

/** Returns the file's text, or an empty string if the file cannot be read. */
function readOrNothing(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    // A missing cgroup file means no limit: only Linux has such files, and the root cgroup has no limit.
    return ''
  }
}
