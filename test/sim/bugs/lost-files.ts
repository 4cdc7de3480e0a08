// The planted bugs of putting deleted files back. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const guard = 'server/storage/guard/file-guard.ts'
const file = 'server/storage/guard/guarded-file.ts'

export const lostFileBugs: readonly PlantedBug[] = [
  bug('lost file: writes during the copy dropped', file, 'this.#lateWrites?.push([Buffer.from(bytes), position])', ''),
  bug('lost file: syncs do not wait for the copy', guard, 'this.#copies > 0 || ', ''),
  bug('lost file: copy not synced', file, 'await writer.sync()', ''),
  bug('lost file: name of the copy not synced', file, 'await disk.syncDirectory(directory)', ''),
  {
    ...bug(
      'lost file: segment that the log has left checked late',
      guard,
      'file.isWrittenSinceLook ||',
      '(file.hasWriter && file.isWrittenSinceLook) ||',
    ),
    directed: 'test/alone/storage/file-guard.test.ts: a segment that the log has written to and left',
  },
  bug('lost file: not put back at an orderly stop', 'server/storage/storage.ts', 'await guard.checkAll()', ''),
  bug('lost file: not put back before an exit', guard, 'isOwner() && entry.file?.putBackNow(entry.path)', 'false'),
  bug(
    'lost file: an error of the reserve ends the node',
    'server/storage/disk/space.ts',
    'error === cancellation || isDiskFull(error)',
    'true',
  ),
  bug('lost file: only written files are checked', guard, "this.#repeat('all', checkAllMs, () => this.checkAll())", ''),
].map((each) => ({ ...each, needsLostFiles: true }))
