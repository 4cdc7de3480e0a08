// Whether the application of a member gets its commands, and keeps up with them.

import type { ApplicationStatus } from '../../contract.ts'
import { critical, type FoundProblem, sentence, warning } from '../../problem.ts'

/** Lag that a healthy application never has, however busy it is. */
const maxLagMs = 10_000
/**
 * An application that takes longer leaves most clients without an answer, because a request waits five seconds by
 * default.
 */
const maxAnswerMs = 5_000

const withoutHooks = 'If it has no hooks, remove APP_URL: jobs, locks and keys need none.'

/** `whose` begins the sentences. `url` is where this node reaches the application. */
export function applicationProblems(
  whose: string,
  application: ApplicationStatus,
  commitIndex: number,
  url: string | null,
): readonly FoundProblem[] {
  const { appliedIndex, lagMs, unanswered, blocked, rejected, warning: lack } = application
  const check = url === null ? null : `To see whether it answers, run \`curl -im5 ${url}/position\`.`
  const problems: FoundProblem[] = []
  if (rejected !== null) {
    const { index, reason } = rejected
    const what = `${whose} rejects command ${index}, so delivery stops before it: ${sentence(reason)}`
    const next = `Fix the application, or run \`raft-sidecar skip ${index}\` to skip the command on every node.`
    problems.push(critical('command-rejected', what, next, ['application']))
  } else if (blocked !== null) {
    // An application that has never applied anything may have no hooks at all.
    const next = check !== null && appliedIndex === 0 ? `${check} ${withoutHooks}` : check
    problems.push(
      critical('application-blocked', `${whose} gets no commands: ${sentence(blocked)}`, next, ['application']),
    )
  } else if (unanswered !== null && unanswered.forMs >= maxAnswerMs) {
    const { index, forMs: ageMs } = unanswered
    const oldest = index === null ? '' : ` The oldest command that it has not applied is ${index}.`
    const what = `${whose} does not answer.${oldest}`
    problems.push({ ...critical('application-hung', what, check, ['application']), ageMs })
  }
  // Without a leader, the state of an application that has applied everything also grows old.
  if (lagMs === null || (lagMs >= maxLagMs && appliedIndex < commitIndex)) {
    const age = lagMs === null ? 'has not caught up since this node started' : 'is slow and does not keep up'
    const what = `${whose} ${age}. It has applied everything through index ${appliedIndex}.`
    problems.push({ ...warning('application-behind', what, check, ['caught-up']), ageMs: lagMs ?? 0 })
  }
  if (lack !== null) problems.push(warning('application-incomplete', sentence(lack), null))
  return problems
}
