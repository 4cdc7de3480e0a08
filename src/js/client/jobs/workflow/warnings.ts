// Warnings about a handler's code. Every job would repeat them, so each is given only once.

import { ownError } from '../../error.ts'
import type { LostCollection } from '../../hooks/lost-collection.ts'
import type { Scope } from './errors.ts'
import type { WorkerParts } from './owner.ts'
import type { HandlerRun } from './run.ts'

type Reporter = Pick<HandlerRun, 'owner' | 'parts'>

const maxWarnings = 100
const given = new WeakMap<WorkerParts, Set<string>>()
const queuesWithOverlap = new Set<string>()

/**
 * Warns if a handler, or a step's work, continues after a step error that was not saved. Call it when that code begins
 * a step or a wait, or has succeeded.
 */
export function warnOfUnsavedError(run: Reporter, scope: Scope): void {
  const step = scope.unsaved
  if (step === undefined) return
  scope.unsaved = undefined
  const problem = `The handler continues after an error of the step ${JSON.stringify(step)} that is not saved`
  const remedy = 'give the step the option `attempts` (1 will do), so that its failure is saved'
  warn(
    run,
    'step-error-unsaved',
    step,
    `${problem}. A later run repeats the step, and may take another path: ${remedy}`,
  )
}

/** Warns that a step's result holds a Map or a Set, whose contents JSON has dropped. */
export function warnOfLostCollection(run: Reporter, step: string, { kind, path }: LostCollection): void {
  const problem = `The step ${JSON.stringify(step)} is saved without the contents of the ${kind} in \`result${path}\``
  warn(run, 'step-result-emptied', step, `${problem}, because JSON drops them: return an array or a plain object`)
}

/**
 * Warns if steps or waits run in parallel outside `together`, once per process and queue. Call it when a step or wait
 * begins, or a branch ends.
 */
export function warnOfOverlap({ owner: { job }, parts }: Reporter, scope: Scope): void {
  if (scope.openCalls <= scope.branches || queuesWithOverlap.has(job.queue)) return
  queuesWithOverlap.add(job.queue)
  const problem = `The handler has called ${JSON.stringify(scope.lastCall)} while another step or wait is open`
  const risk = 'If one fails, the other continues, even after a `catch` has undone the work'
  const advice =
    "run parallel calls with `together`. If that can change the path of an open job, raise the worker's `version`"
  parts.report(ownError('calls-overlap', `${problem}. ${risk}: ${advice}`), job)
}

/** Reports a warning once per worker, code and step, up to `maxWarnings` for each worker. */
function warn(
  { owner, parts }: Reporter,
  code: 'step-error-unsaved' | 'step-result-emptied',
  step: string,
  message: string,
): void {
  // Digits are removed, so that the numbered steps of a loop share one warning.
  const key = `${code} ${step.replace(/\d+/g, '')}`
  const keys = given.get(parts) ?? new Set()
  if (keys.has(key) || keys.size === maxWarnings) return
  given.set(parts, keys.add(key))
  parts.report(ownError(code, message), owner.job)
}
