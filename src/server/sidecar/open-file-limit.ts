// The number of file descriptors that this process may have open (`ulimit -n`).

import { readFileSync } from 'node:fs'

/** Default of most systems. */
const usualLimit = 1024

export function openFileLimit(): number {
  try {
    const [, soft] = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1')) ?? []
    return soft === undefined ? usualLimit : Number(soft)
  } catch {
    // Only Linux has this file.
    return usualLimit
  }
}
