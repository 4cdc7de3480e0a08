// What is wrong, in the node's words, with a button for each remedy that the node names.

import { outageOf } from '../../server/status/outage.ts'
import { jobsLink, linkTo, queueLink } from '../address.ts'
import { useAccess } from '../node/access.ts'
import type { QueueProblem, ShownStatus } from '../node/answers.ts'
import { age, capital } from '../words.ts'
import { Button } from './action.tsx'
import { Sentence } from './card.tsx'
import { Icon } from './icon.tsx'
import { changeMatching } from './job-changes.tsx'
import { withPlainAnswer } from './json.tsx'
import { editSettings, setPaused } from './queue-changes.tsx'

type Problem = QueueProblem & Partial<Pick<ShownStatus['problems'][number], 'severity' | 'since'>>
type RemedyProps = NonNullable<Problem['remedies']>[number]

interface ProblemsProps {
  readonly problems: readonly Problem[]
  /** The queue that the view shows, which needs no link. */
  readonly openQueue?: string
  /** Whether the view shows the application, which then needs no link. */
  readonly isInApplication?: boolean
}

export function isAboutApplication({ name }: Pick<Problem, 'name'>): boolean {
  return /^(application|command|instances?|listener|machine|outbox|repair|replay|results)-/.test(name)
}

/** Returns a lower-case phrase that says which calls through this node fail, or null if none fail. */
export function outageWords(status: ShownStatus): string | null {
  const outage = outageOf(status)
  const words = {
    writes: 'writes through this node fail',
    commands: 'commands through this node get no result',
    delivered: 'calls with wait=delivered fail on this node',
  }
  return outage && words[outage]
}

/** Whether the node is out of contact with a majority. Its store, which the views read, may then lack changes. */
export function isCutOff({ leader, problems }: ShownStatus): boolean {
  return leader === null || problems.some(({ name }) => name === 'no-leader' || name === 'no-quorum')
}

/** Lists the problems with their remedy buttons, in the node's order: the worst problem first. */
export function Problems({ problems, openQueue, isInApplication = false }: ProblemsProps) {
  const { seesJobs } = useAccess()
  const isOffered = ({ action, queue }: RemedyProps) => seesJobs && (action !== 'show-workers' || queue !== openQueue)
  if (problems.length === 0) return null
  return (
    <ul class="card problems" aria-label="Problems">
      {problems.map(({ name, severity = 'warning', since, what, next, remedies = [] }, at) => (
        <li key={`${name} ${problems.slice(0, at).filter((other) => other.name === name).length}`} class={severity}>
          <Icon name={severity} />
          <div>
            <p class="what">
              <Sentence text={withPlainAnswer(what)} />
            </p>
            <p class="next">
              {since !== undefined && `${capital(severity)} for ${age(since)}. `}
              <Sentence text={next ?? ''} />
            </p>
          </div>
          <div class="buttons">
            {remedies.filter(isOffered).map((remedy) => (
              <Remedy key={remedy.action} {...remedy} />
            ))}
            {!isInApplication && isAboutApplication({ name }) && (
              <a class="button" href={linkTo(['application'])}>
                See application
              </a>
            )}
          </div>
        </li>
      ))}
    </ul>
  )
}

function Remedy({ action, queue, state, held }: RemedyProps) {
  switch (action) {
    case 'resume-queue':
      return (
        <Button kind="primary" act={() => setPaused(queue, false)}>
          Resume {queue}
        </Button>
      )
    case 'retry-failed':
      return <Button act={() => changeMatching('retry', queue, { state: 'failed' })}>Retry all…</Button>
    case 'change-settings':
      return <Button act={() => editSettings(queue)}>Settings…</Button>
    case 'show-jobs':
      return (
        <a class="button" href={jobsLink(queue, held ? { held: 'true' } : { state })}>
          {state === 'failed' ? 'See why' : `See ${held ? 'held' : state} jobs`}
        </a>
      )
    case 'show-workers':
      return (
        <a class="button" href={queueLink(queue)}>
          See queue
        </a>
      )
    default:
      action satisfies never
      return null
  }
}
