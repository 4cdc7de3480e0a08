// Most code of a test runs only a few times, so V8's optimiser costs more CPU time than usual, and saves less.

import { setFlagsFromString } from 'node:v8'

const inliningBudget = '--max-inlined-bytecode-size-cumulative=100'

/**
 * The same code meets objects of ever new layouts, so V8 optimises it again and again. This makes that cheaper. Give
 * these flags only on a command line, because V8 may crash if the first one changes while its optimiser runs.
 */
export const lessInlining = ['--max-inlined-bytecode-size=60', inliningBudget]

/** A process that mostly waits for real processes ends before optimised code pays off at all. */
export function limitOptimiser(isReal: boolean): void {
  const flags = isReal ? ['--no-opt', '--liftoff-only'] : [inliningBudget]
  // V8 refuses the code cache of Node's own modules after a flag has changed, so the imports come first.
  setImmediate(() => setFlagsFromString(flags.join(' ')))
}
