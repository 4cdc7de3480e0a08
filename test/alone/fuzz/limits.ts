// Sends valid requests at and just past the limits of the store, alone and combined. limits/trial.ts has the checks.

import { runCase } from './limits/cases.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'limits'

/** A case moves megabytes, so it counts as many inputs. The target then takes about as long as the others. */
const inputsPerCase = 500

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  for (let cases = 0; cases * inputsPerCase < inputs; cases++) {
    await runCase(seed + cases)
    progress(Math.min((cases + 1) * inputsPerCase, inputs))
  }
}
