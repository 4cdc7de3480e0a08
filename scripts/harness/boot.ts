// Lets the next start of a node find that its machine has booted.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { nodeDisk } from '../../src/server/storage/disk/node-disk.ts'
import { metafileFormat, metafileName } from '../../src/server/storage/small-files/metafile.ts'
import { SlotFile } from '../../src/server/storage/small-files/slot-file.ts'

/** The kernel's boot id cannot change, so the saved one does. The node must not run. */
export async function pretendBoot(dataDir: string): Promise<void> {
  if (!existsSync(join(dataDir, metafileName))) return
  const slots = await SlotFile.open(nodeDisk, dataDir, metafileName, metafileFormat)
  await slots.write(Buffer.from(JSON.stringify({ ...JSON.parse(String(slots.value)), bootId: 'an earlier boot' })))
  await slots.close()
}
