// Identifies a unix socket, so that a client can tell its node's socket from that of a proxy.

import { statSync } from 'node:fs'

/** Returns `DEVICE:INODE`, which is the same through every link and mount. Null if the file cannot be examined. */
export function socketFileAt(path: string): string | null {
  try {
    const { dev, ino } = statSync(path, { bigint: true })
    return `${BigInt.asUintN(64, dev)}:${BigInt.asUintN(64, ino)}`
  } catch {
    return null
  }
}
