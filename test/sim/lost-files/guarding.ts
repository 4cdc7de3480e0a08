// Gives one process of a node the production guard of its files. No history shortens a file, so the guard may report
// only files that were really taken, and may lose one only while its disk fails or is full.

import { FileGuard } from '../../../src/server/storage/guard/file-guard.ts'
import type { Member } from '../member.ts'
import type { Owner, World } from '../world/world.ts'

/** A short history lasts two seconds, so there the guard's timers run this many times faster. */
export function guardSpeed({ pace }: World): number {
  return pace === 1 ? 25 : 1
}

export function guardOf(world: World, member: Member, owner: Owner): FileGuard {
  const { id, disk, clock } = member
  const { after } = clock.of(owner)
  const alarm = (message: string) => world.violated('no alarm about a file is false', `${id} ${message}`)
  const guard: FileGuard = new FileGuard({
    disk: disk.of(owner),
    directory: `/${id}`,
    after: (delayMs, run) => after(delayMs / guardSpeed(world), run),
    isOwner: () => true,
    onPutBack(path) {
      world.tell(id, `has put ${path} back`)
      if (!disk.accidents.explain(path)) alarm(`puts ${path} back, which no program has taken`)
      const kind = (['segment', 'snapshot', 'metafile'] as const).find((ending) => path.endsWith(ending))
      if (member.storage?.isFull) world.reached('file put back on a full disk')
      world.reached(`${kind ?? 'side file'} put back`)
    },
    onLost(path, why) {
      world.tell(id, `has LOST ${path}: ${why}`)
      if (guard.isDestroyed(path) || !/ENOSPC|EIO/.test(why)) alarm(`has lost ${path}: ${why}`)
      world.reached('copy of a file failed')
    },
    onLostAtExit: (path, why) => alarm(`has lost ${path} at its exit: ${why}`),
  })
  return guard
}
