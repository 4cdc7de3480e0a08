// The state of the application that a repair replaces, exactly as its snapshot hook sent it. The node never reads or
// removes such a file: it may hold the only copy of what the instance had.

import { SteadyWriter } from '../base/large-files.ts'
import { createDurably, type Disk } from './disk/disk.ts'

const prefix = 'replaced-state-'

export function isReplacedStateName(name: string): boolean {
  return name.startsWith(prefix)
}

/** See ReplacedStates in delivery/snapshots/repair.ts. */
export function replacedStatesIn(disk: Disk, directory: string) {
  return {
    async save(repairIndex: number, state: () => Promise<AsyncIterable<Uint8Array>>): Promise<string> {
      const name = `${prefix}${repairIndex}`
      if (!(await disk.list(directory)).includes(name)) {
        await createDurably(disk, directory, name, async (file) => {
          const writer = new SteadyWriter(file)
          for await (const part of await state()) await writer.write(part)
        })
      }
      return `${directory}/${name}`
    },
  }
}
