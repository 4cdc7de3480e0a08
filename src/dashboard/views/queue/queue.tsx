// One queue: its problems, and tabs for its summary and for the jobs in each state.

import { jobsLink, type Query, queueLink } from '../../address.ts'
import type { QueueDiagnosis, QueueResponse } from '../../node/answers.ts'
import { localPath } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Button } from '../../parts/action.tsx'
import { Badge, Loaded, Title } from '../../parts/card.tsx'
import { Problems } from '../../parts/problems.tsx'
import { askToDeleteQueue, editSettings, setPaused } from '../../parts/queue-changes.tsx'
import { QueueState } from '../../parts/queue-state.tsx'
import { capital, shortCount } from '../../words.ts'
import { QueueJobs } from './jobs.tsx'
import { Summary } from './summary.tsx'

const states = ['waiting', 'delayed', 'running', 'blocked', 'failed', 'done', 'cancelled'] as const

interface QueueViewProps {
  readonly name: string
  readonly showsJobs: boolean
  readonly query: Query
}

export function QueueView({ name, showsJobs, query }: QueueViewProps) {
  const live = useLive<QueueResponse>(localPath(['queues', name]))
  const diagnosis = useLive<QueueDiagnosis>(localPath(['queues', name, 'diagnosis'])).value
  const status = diagnosis?.status
  const isPaused = live.value?.settings.paused
  const { search, name: jobName, group, unique, from, to } = query
  const kept = showsJobs ? { search, name: jobName, group, unique, from, to } : {}
  const held = live.value?.held ?? 0
  const showsHeld = showsJobs && query.held === 'true'
  // The tab of the failed jobs says more about them than the problem does.
  const problems = diagnosis?.problems.filter(({ name }) => name !== 'jobs-failed' || query.state !== 'failed') ?? []
  return (
    <>
      <Title
        name={name}
        above={[['Overview', '#/']]}
        badge={status === null ? <Badge tone="quiet">does not exist</Badge> : status && <QueueState queue={status} />}
      >
        {status && isPaused !== undefined && (
          <Button act={() => setPaused(name, !isPaused)}>{isPaused ? 'Resume' : 'Pause'}</Button>
        )}
        <Button act={() => editSettings(name)}>Settings…</Button>
        {status && (
          <Button kind="danger" act={() => askToDeleteQueue(name)}>
            Delete…
          </Button>
        )}
      </Title>
      <nav class="tabs" aria-label="Jobs by state">
        <a href={queueLink(name)} aria-current={!showsJobs && 'page'}>
          Summary
        </a>
        <a href={jobsLink(name, kept)} aria-current={showsJobs && (query.state ?? query.held) === undefined && 'page'}>
          All jobs
        </a>
        {states.map((state) => (
          <a
            key={state}
            href={jobsLink(name, { state, ...kept })}
            aria-current={showsJobs && query.state === state && 'page'}
          >
            {capital(state)}{' '}
            <span class={`tally ${live.value?.[state] ? state : ''}`}>{shortCount(live.value?.[state] ?? 0)}</span>
          </a>
        ))}
        {(held > 0 || showsHeld) && (
          <a href={jobsLink(name, { held: 'true', ...kept })} aria-current={showsHeld && 'page'}>
            Held <span class={`tally ${held > 0 ? 'delayed' : ''}`}>{shortCount(held)}</span>
          </a>
        )}
      </nav>
      <Problems problems={problems} openQueue={name} />
      {showsJobs ? (
        <QueueJobs queue={name} query={query} />
      ) : (
        <Loaded live={live}>
          {(queue) => (
            <Summary queue={queue} workers={diagnosis?.workers ?? []} range={query.range === 'day' ? 'day' : 'hour'} />
          )}
        </Loaded>
      )}
    </>
  )
}
