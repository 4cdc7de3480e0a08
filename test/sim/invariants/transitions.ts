// Every change of a job is a transition that the table in src/server/store/jobs/life.ts allows.

import { phaseOf, type TransitionRule, transitions } from '../../../src/server/store/jobs/life.ts'
import type { JobChange, Publication, Queues } from '../../../src/server/store/jobs/queues.ts'
import type { Findings } from '../model/findings.ts'

export function checkingTransitions<Result>(queues: Queues, findings: Findings, apply: () => Result): Result {
  const changes: (JobChange | Publication)[] = []
  queues.jobChanges = changes
  const result = apply()
  queues.jobChanges = null
  for (const change of changes) {
    const fault = 'transition' in change ? whyIllegal(change) : null
    if (fault !== null) findings.violated('a job makes only legal transitions', fault)
  }
  return result
}

export function whyIllegal({ queue, transition, old, next }: JobChange): string | null {
  const rule: TransitionRule = transitions[transition]
  const [from, to] = [old === null ? 'none' : phaseOf(old), next === null ? 'none' : phaseOf(next)] as const
  if (rule.from.includes(from) && (rule.to === 'same' ? to === from : rule.to.includes(to))) return null
  return `${transition} takes the job ${(old ?? next)?.id} of ${queue} from ${from} to ${to}`
}
