// The attempts of a job on a time line, the newest first.

import { measuredDuration } from '../../../common/duration.ts'
import { heldRunOf } from '../../../common/job-words.ts'
import type { ShownJob } from '../../node/answers.ts'
import { Card } from '../../parts/card.tsx'
import { age, dateTime } from '../../words.ts'
import { Stack } from './stack.tsx'

const outcomes: Readonly<Record<ShownJob['history'][number]['outcome'], readonly [tone: string, words: string]>> = {
  done: ['done', 'Done'],
  failed: ['failed', 'Failed'],
  lost: ['failed', 'Lost its worker'],
  'timed-out': ['failed', 'Timed out'],
  released: ['quiet', 'Given back by its worker'],
  cancelled: ['quiet', 'Cancelled'],
  // The history records a hold, a sleep and a snooze alike, so one label covers all three.
  snoozed: ['delayed', 'Paused'],
  blocked: ['blocked', 'Began to wait for its children or for signals'],
}
/** Most attempts that the store keeps in the history of a job. */
const maxHistory = 10

export function AttemptList({ job }: { readonly job: ShownJob }) {
  const { history, state, at, worker, addedAt, timeline } = job
  const ended = history.map(({ outcome, error, stack, step, worker, startedAt, endedAt }, number) => {
    const [tone, words] = number === heldRunOf(job) ? ['delayed', 'Held'] : (outcomes[outcome] ?? ['quiet', outcome])
    const place = step === undefined ? '' : ` in “${step}”`
    const took =
      startedAt === undefined ? '' : ` after ${measuredDuration(Date.parse(endedAt) - Date.parse(startedAt))}`
    return (
      <li key={`${startedAt} ${endedAt} ${number}`} class={tone}>
        <Head words={words + place + took} worker={worker} at={startedAt ?? endedAt} />
        {error !== null && <p class="error">{error}</p>}
        {stack !== undefined && (
          <details open={number === history.length - 1 && step === undefined}>
            <summary>Stack</summary>
            <Stack stack={stack} />
          </details>
        )}
      </li>
    )
  })
  return (
    <Card
      title={timeline === undefined ? 'Attempts' : 'Runs of the handler'}
      aside={history.length === maxHistory && `The last ${maxHistory}`}
    >
      <ol class="time-line">
        {state === 'running' && (
          <li class="running">
            <Head words={`Running for ${age(at)}`} worker={worker?.label} at={at} />
          </li>
        )}
        {ended.reverse()}
        <li class="quiet">
          <Head words="Added" worker={null} at={addedAt} />
        </li>
      </ol>
    </Card>
  )
}

interface HeadProps {
  readonly words: string
  readonly worker: string | null | undefined
  readonly at: string | null
}

function Head({ words, worker, at }: HeadProps) {
  return (
    <p class="event">
      <strong>{words}</strong>
      {worker && <span>on {worker}</span>}
      {at !== null && <time dateTime={at}>{dateTime(at)}</time>}
    </p>
  )
}
