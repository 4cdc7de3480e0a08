// The process that runs one target. It fails when its memory exceeds a limit.

import { targets } from './targets.ts'

const maxResidentBytes = 1024 * 1024 * 1024

export interface ProgressReport {
  /** How many inputs are done. */
  readonly done: number
  readonly residentBytes: number
}

/** Arguments: name of the target, number of inputs, seed. */
export async function runTarget([name, inputs, seed]: readonly string[]): Promise<void> {
  const target = targets.find((each) => each.name === name)
  if (target === undefined) throw new Error(`Cannot run the target ${name}: it does not exist`)
  const progress = (done: number) => {
    const residentBytes = process.memoryUsage.rss()
    if (residentBytes > maxResidentBytes)
      throw new Error(`The process has ${residentBytes} bytes resident after ${done} inputs`)
    process.send?.({ done, residentBytes } satisfies ProgressReport)
  }
  // A target may leave servers open, and the command line may have been stopped. Both must end this process.
  process.once('disconnect', () => process.exit())
  try {
    await target.run({ inputs: Number(inputs), seed: Number(seed), progress })
  } catch (error) {
    // A node in this process would take the error for its own, and leave out the message with the seed.
    console.error(error)
    process.exit(1)
  }
  process.disconnect?.()
}
