// The files that this process has open through the real disk. A removed file is freed in steps only if it is not among
// them (held-file.ts). For example, a follower may still be receiving an old snapshot.

import { fstatSync, type Stats } from 'node:fs'

const descriptors = new Set<number>()
const openings = new Set<Promise<number>>()

/** Resolves with the descriptor, which counts as open until `noteClose`. */
export async function noteOpen(opening: Promise<number>): Promise<number> {
  openings.add(opening)
  try {
    const descriptor = await opening
    descriptors.add(descriptor)
    return descriptor
  } finally {
    openings.delete(opening)
  }
}

export function noteClose(descriptor: number): void {
  descriptors.delete(descriptor)
}

/** Call it after the file has lost its name, so that no later call can open the file. */
export async function isOpenInProcess({ dev, ino }: Stats): Promise<boolean> {
  // An earlier call may have found the file under its name, and still be on its way back.
  await Promise.allSettled(openings)
  return [...descriptors].some((descriptor) => {
    const stats = fstatSync(descriptor)
    return stats.dev === dev && stats.ino === ino
  })
}
