// Whether the application of a member gets its commands, and keeps up with them.

import type { ApplicationStatus } from '../../contract.ts'
import { critical, type FoundProblem, sentence, startIfStopped, warning } from '../../shared/problem.ts'

/** Lag that a healthy application never has, however busy it is. */
const maxLagMs = 10_000
/**
 * An application that takes longer leaves most clients without an answer, because a request waits five seconds by
 * default.
 */
const maxAnswerMs = 5_000

const withoutHooks = 'If it has no hooks, remove APP_URL: jobs, locks and keys need none.'

const fullPool =
  'If waiting proposals occupy all workers of the application, none is left for the hooks. ' +
  'Then give the hooks a pool of their own, or propose with `wait=committed`.'

interface View {
  readonly commitIndex: number
  /** Where this node reaches the application. Null for the application of another member. */
  readonly url: string | null
  readonly waitingProposals: number
  readonly hasHeaders?: boolean | undefined
  readonly hasHooks?: boolean | undefined
}

/** `whose` begins the sentences. */
export function applicationProblems(
  whose: string,
  application: ApplicationStatus,
  { commitIndex, url, waitingProposals, hasHeaders, hasHooks }: View,
): readonly FoundProblem[] {
  const { appliedIndex, lagMs, unanswered, blocked, rejected, stopsAt, warning: lack } = application
  const headers = hasHeaders ? ', with `-H` for each header of APP_HEADERS' : ''
  const check = url === null ? null : `To see whether it answers, run \`curl -im5 '${url}/position'\`${headers}.`
  const problems: FoundProblem[] = []
  if (rejected !== null) {
    const { index, reason } = rejected
    const what = `${whose} rejects command ${index}, so delivery stops before it: ${sentence(reason)}`
    const next = `Fix the application, or run \`raft-sidecar skip ${index}\` to skip the command on every node.`
    problems.push(critical('command-rejected', what, next, ['application']))
  } else if (blocked !== null) {
    // An application that has never applied anything may have no hooks at all.
    const mayLackHooks = check !== null && appliedIndex === 0 && !hasHooks
    const advice = [startIfStopped, check, mayLackHooks && withoutHooks].filter(Boolean).join(' ')
    const next = application.isRunning ? null : advice
    problems.push(
      critical('application-blocked', `${whose} gets no commands: ${sentence(blocked)}`, next, ['application']),
    )
  } else if (unanswered !== null && unanswered.forMs >= maxAnswerMs) {
    const { index, forMs: ageMs } = unanswered
    const oldest =
      index === null || stopsAt !== undefined ? '' : ` The oldest command that it has not applied is ${index}.`
    const what = `${whose} does not answer.${oldest}`
    const next = waitingProposals > 0 ? `${fullPool} ${check}` : check
    problems.push({ ...critical('application-hung', what, next, ['application']), ageMs })
  } else if (application.isStarving) {
    // In a full pool, each timeout frees a worker for a moment. So no single request waits long enough to hang.
    problems.push(warning('application-hung', `${whose} answers so late that proposals time out.`, fullPool))
  }
  // Without a leader, the state of an application that has applied everything also grows old.
  if (lagMs === null || (lagMs >= maxLagMs && appliedIndex < commitIndex)) {
    const node = url === null ? 'its node' : 'this node'
    const age = lagMs === null ? `has not caught up since ${node} started` : 'is slow and does not keep up'
    const what = `${whose} ${age}. It has applied everything through index ${appliedIndex}.`
    problems.push({ ...warning('application-behind', what, check, ['caught-up']), ageMs: lagMs ?? 0 })
  }
  if (stopsAt !== undefined && rejected === null) {
    // Between two crashes, the application replays the log without any other problem.
    const problem = problems[0] ?? warning('application-behind', `${whose} has not passed a failure yet.`, null)
    problems[0] = stoppingAt(stopsAt, problem, application.hasSeen === true)
  }
  if (lack !== null) problems.push(warning('application-incomplete', sentence(lack), null))
  return problems
}

/** A skipped command is lost. So the advice is only for one that the application has seen, and it has a condition. */
function stoppingAt(index: number, problem: FoundProblem, hasSeen: boolean): FoundProblem {
  const what = `${problem.what} Delivery stops at command ${index}.`
  if (!hasSeen) return { ...problem, what }
  const skip = `If the application's log shows that this command is the cause, fix the application, or drop the command permanently with \`raft-sidecar skip ${index}\`.`
  const next = problem.next === null ? skip : `${problem.next} ${skip}`
  return { ...problem, what, next }
}
