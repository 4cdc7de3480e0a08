// The planted bugs of src/server/base/large-files.ts and its users. See planted-bugs.ts.

import { bug, bugs, type PlantedBug } from './bug.ts'

const file = 'server/base/large-files.ts'
const tests = 'test/alone/storage/disk/large-files.test.ts'

export const largeFileBugs: readonly PlantedBug[] = [
  bug(
    'large file: buffer reused before its chunk has left',
    'server/node/disk/snapshot-sender.ts',
    'offset, bytes }, release)',
    'offset, bytes })\n    release()',
  ),
  bug('large file: shortened while it is sent', file, ' && !(await file.isInUse())', ''),
  {
    ...bugs('large file: shortened before its removal is durable', [
      [file, 'await removal.syncDirectory()', ''],
      [file, 'await file?.close()', 'await file?.close()\n  await removal.syncDirectory()'],
    ]),
    directed: `${tests}: a power cut at any step of a removal`,
  },
]
