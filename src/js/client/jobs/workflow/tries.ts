// The options of a step that has its own attempts. Here these are called tries, to tell them from those of the job.

import { inspect } from 'node:util'
import { readDurationMs, unitsMs } from '../../../../common/duration.ts'
import { refuseUnknown } from '../../calls/refuse-unknown.ts'
import { millisecondsOf } from '../../changes.ts'
import { JobError } from '../../error.ts'
import type { StepOptions } from '../context.ts'

export interface Tries {
  readonly count: number
  readonly minBackoffMs: number
  readonly maxBackoffMs: number
}

const known = { attempts: '', minBackoff: '', maxBackoff: '' } as const
/** A higher power of two could become Infinity, and 0 times that is NaN. */
const maxDoublings = 64

/** Null for a step without `attempts`. Throws TypeError. */
export function triesOf(name: string, options: StepOptions | undefined): Tries | null {
  if (options === undefined) return null
  const cannot = `Cannot run the step ${JSON.stringify(name)}`
  if (typeof options !== 'object')
    throw new TypeError(`${cannot} with the options ${inspect(options)}: give an object such as { attempts: 3 }`)
  const { attempts, minBackoff, maxBackoff } = refuseUnknown('step', options, known)
  if ((attempts ?? minBackoff ?? maxBackoff) === undefined) return null
  if (attempts === undefined || !Number.isInteger(attempts) || attempts < 1)
    throw new TypeError(`${cannot} with \`attempts: ${inspect(attempts)}\`: give a whole number from 1`)
  const minBackoffMs = millisecondsOf('back off', minBackoff ?? unitsMs.s)
  const maxBackoffMs = millisecondsOf('back off', maxBackoff ?? Math.max(minBackoffMs, unitsMs.h))
  return { count: attempts, minBackoffMs, maxBackoffMs }
}

/** The pause after this many failed tries. A JobError may choose it, as it does for a job. */
export function stepBackoffMs({ minBackoffMs, maxBackoffMs }: Tries, failed: number, error: unknown): number {
  const retryIn = error instanceof JobError ? error.retryIn : undefined
  const chosenMs = typeof retryIn === 'string' ? readDurationMs(retryIn) : retryIn
  if (chosenMs !== undefined && Number.isFinite(chosenMs)) return Math.max(chosenMs, 0)
  return Math.min(minBackoffMs * 2 ** Math.min(failed - 1, maxDoublings), maxBackoffMs)
}
