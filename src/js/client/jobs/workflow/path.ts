// Warns when a handler without a version passes by a step that an earlier run has saved. A deployment may then have
// changed the job's path. The job continues, because a step that was removed on purpose looks the same.
//
// Unchanged code skips saved steps too: those in the work of a saved step, and the fallback for an error that does not
// happen again. So only records with the mark `sure` count. Release 0.6 wrote no such marks.

import { inflect, some } from '../../../../common/words.ts'
import { prefixes } from '../../../../common/workflow.ts'
import { ownError } from '../../error.ts'
import { runningText } from '../outcomes.ts'
import type { HandlerRun } from './run.ts'

/** The marks of one run must fit into one change. */
const maxMarks = 100
const maxNamed = 5
const markTimeoutMs = 5000

export class Path {
  /** The steps that this run has called, by the names of their records. */
  readonly steps = new Set<string>()
  readonly #run: HandlerRun
  #passed: readonly string[] | undefined

  constructor(run: HandlerRun) {
    this.#run = run
  }

  /** Only the first call counts. A branch with a call in progress might still have reached the newer steps. */
  end({ hasCallsInProgress }: { readonly hasCallsInProgress: boolean }): void {
    const { order, errors } = this.#run
    const limit = hasCallsInProgress ? order.highestDelivered : Number.POSITIVE_INFINITY
    this.#passed ??= errors.areAllFinal ? this.#passedBelow(limit) : []
  }

  /** Warns of the steps that were passed by, and marks them so that no later run warns again. Never rejects. */
  async report(): Promise<void> {
    const passed = this.#passed ?? []
    if (passed.length === 0) return
    const { owner, parts } = this.#run
    const { job } = owner
    parts.report(ownError('step-passed-by', warningOf(passed)), job)
    const meta = Object.fromEntries(passed.slice(0, maxMarks).map((name) => [prefixes.passed + name, {}]))
    const line = `{"if":[${runningText(job)}],"then":[${JSON.stringify({ updateJob: job.id, queue: job.queue, meta })}]}`
    // A mark that does not fit must not fail the job. The next run warns again.
    await parts.transactions.sendForAttempt(line, { timeoutMs: markTimeoutMs }).catch(() => {})
  }

  #passedBelow(limit: number): string[] {
    const sure = [...this.#run.records.sureOnes(['success', 'failure'])]
    return sure.filter(({ name, number }) => number < limit && !this.steps.has(name)).map(({ name }) => name)
  }
}

function warningOf(steps: readonly string[]): string {
  const names = steps.map((name) => JSON.stringify(name))
  const problem = `The handler has passed by the saved ${inflect(steps.length, 'step')} ${some(names, maxNamed)}`
  const advice = 'Unless a deployment has removed that code, the job has changed its path: check its timeline'
  return `${problem}. ${advice}. To keep jobs on their paths, give the worker a \`version\``
}
