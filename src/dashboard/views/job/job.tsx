// One job: why it has failed or does not run, its data, its attempts, its steps and its family.

import { jobLink, jobsLink, type Query, queueLink } from '../../address.ts'
import type { ChildResponse, Job, JobDiagnosis, Page } from '../../node/answers.ts'
import { localPath } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Action } from '../../parts/action.tsx'
import { Badge, Card, Empty, type Fact, Facts, Loaded, Time, Title } from '../../parts/card.tsx'
import { Icon } from '../../parts/icon.tsx'
import { editData } from '../../parts/job-changes.tsx'
import { JobActions } from '../../parts/job-table.tsx'
import { Json, Preview } from '../../parts/json.tsx'
import { setPaused } from '../../parts/queue-changes.tsx'
import { Pages, Table } from '../../parts/table.tsx'
import { capital, dateTime, plural, relative } from '../../words.ts'
import { Attempts } from './attempts.tsx'

interface JobViewProps {
  readonly queue: string
  readonly id: string
  readonly query: Query
}

export function JobView({ queue, id, query }: JobViewProps) {
  const live = useLive<Job>(localPath(['jobs', queue, id]))
  const job = live.error?.status ? undefined : live.value
  const above = [
    ['Overview', '#/'],
    [queue, queueLink(queue)],
    ...(job ? [[`${capital(job.state)} jobs`, jobsLink(queue, { state: job.state })] as const] : []),
  ] as const
  return (
    <>
      <Title name={job?.name ?? id} above={above} badge={job && <Badge tone={job.state}>{job.state}</Badge>}>
        {job && <JobActions job={job} isProminent />}
        {job && ['failed', 'waiting', 'delayed'].includes(job.state) && (
          <Action act={() => editData(job)}>{job.state === 'failed' ? 'Edit and retry…' : 'Edit data…'}</Action>
        )}
      </Title>
      <Loaded live={live}>{(job) => <Record job={job} query={query} />}</Loaded>
    </>
  )
}

function Record({ job, query }: { readonly job: Job; readonly query: Query }) {
  const meta = Object.entries(job.meta ?? {})
  const steps = meta.filter(([name]) => name.startsWith('step:'))
  const others = meta.filter(([name]) => !name.startsWith('step:') && name !== 'progress')
  return (
    <>
      <Why job={job} />
      <div class="columns">
        <div>
          {job.progress !== undefined && <Progress value={job.progress} />}
          <Card title="Data">
            {job.data === undefined ? (
              <Empty>The data of this job is no longer kept.</Empty>
            ) : (
              <Json value={job.data} />
            )}
          </Card>
          {job.result !== undefined && (
            <Card title="Result">
              <Json value={job.result} />
            </Card>
          )}
          <Attempts job={job} />
          {steps.length > 0 && <Steps steps={steps} />}
          {job.openChildren !== undefined && <Children job={job} query={query} />}
        </div>
        <div>
          <Card title="Details">
            <Facts facts={factsOf(job)} />
          </Card>
          {others.length > 0 && (
            <Card title="Meta">
              <Json value={Object.fromEntries(others)} />
            </Card>
          )}
        </div>
      </div>
    </>
  )
}

function Why({ job: { queue, id, state, at, error, attempts, waitsFor } }: { readonly job: Job }) {
  const isWaiting = state === 'waiting' || state === 'delayed' || state === 'blocked'
  const wait = useLive<JobDiagnosis>(
    isWaiting || state === 'failed' ? localPath(['jobs', queue, id, 'diagnosis']) : null,
  ).value
  if (state !== 'failed' && !wait?.why) return null
  const tone = state === 'failed' ? 'critical' : wait?.isStuck || error !== null ? 'warning' : 'waiting'
  return (
    <ul class="card problems" aria-label="Why">
      <li class={tone}>
        <Icon name={tone} />
        <div>
          <p class="what">{state === 'failed' ? error : wait?.why}</p>
          <p class="next">
            {state === 'failed' &&
              `It failed ${relative(at)}, after ${plural(attempts, 'attempt')}, and is not tried again automatically.`}
            {state === 'delayed' && `It is due ${relative(at)}, on ${dateTime(at)}. `}
            {isWaiting && error !== null && `Its last error: ${error}`}
          </p>
        </div>
        <div class="buttons">
          {state === 'failed' && wait?.errorKind && (
            <a class="button" href={jobsLink(queue, { state, error: wait.errorKind })}>
              See all with this error
            </a>
          )}
          {waitsFor !== null && (
            <a class="button" href={jobLink(queue, waitsFor)}>
              See the earlier job
            </a>
          )}
          {wait?.reason === 'paused' && (
            <Action kind="primary" act={() => setPaused(queue, false)}>
              Resume {queue}
            </Action>
          )}
        </div>
      </li>
    </ul>
  )
}

const settingNames: Readonly<Record<string, string>> = {
  attempts: 'Attempts allowed',
  minBackoff: 'Shortest wait to retry',
  maxBackoff: 'Longest wait to retry',
  maxRun: 'Time limit of an attempt',
  keep: 'Kept if done or cancelled',
}

function factsOf(job: Job): readonly Fact[] {
  const { queue, name, group, unique, parent, worker, addedAt, state } = job
  const filtered = (field: string, value: string | null) =>
    value !== null && <a href={jobsLink(queue, { [field]: value })}>{value}</a>
  return [
    ['Id', <code key="id">{job.id}</code>],
    ['Job name', filtered('name', name)],
    ['Group', filtered('group', group)],
    ['Unique key', filtered('unique', unique)],
    [
      'Parent',
      parent && (
        <a href={jobLink(parent.queue, parent.id)}>
          {parent.id}
          <small>
            {parent.queue}, step {parent.step}
          </small>
        </a>
      ),
    ],
    ['Added', addedAt && <Time at={addedAt} isExact />],
    [state === 'delayed' ? 'Due' : capital(state), <Time key="at" at={job.at} isExact />],
    ['Worker', worker && `${worker.label ?? `session ${worker.session}`} on ${worker.member}`],
    ['Attempts made', job.attempts],
    ['Priority', job.priority],
    ...Object.entries(job.settings ?? {}).map(
      ([setting, value]): Fact => [settingNames[setting] ?? setting, String(value)],
    ),
  ]
}

/** Progress is any JSON. Only `done` and `total` say without doubt how far a job is. */
function Progress({ value }: { readonly value: unknown }) {
  const { done, total } = Object(value)
  return (
    <Card title="Progress">
      {typeof done === 'number' && typeof total === 'number' && (
        <progress aria-label="Progress" value={done} max={total} />
      )}
      <Json value={value} />
    </Card>
  )
}

function Steps({ steps }: { readonly steps: readonly (readonly [string, unknown])[] }) {
  const savedOf = ({ until, result }: { readonly until?: unknown; readonly result?: unknown }) => {
    if (typeof until === 'string' && !Number.isNaN(Date.parse(until))) return `Sleep until ${dateTime(until)}`
    if (result === undefined) return 'Done, without a result'
    return (
      <details>
        <summary>
          <Preview value={result} />
        </summary>
        <Json value={result} />
      </details>
    )
  }
  return (
    <Card title="Saved steps">
      <Table
        label="Saved steps"
        rows={steps}
        keyOf={([name]) => name}
        columns={[
          { name: 'Step', cell: ([name]) => <span class="group">{name.slice('step:'.length)}</span> },
          { name: 'Result', kind: 'main', cell: ([, saved]) => savedOf(Object(saved)) },
        ]}
      />
    </Card>
  )
}

function Children({ job: { queue, id, openChildren = 0 }, query }: { readonly job: Job; readonly query: Query }) {
  const path = localPath(['jobs', queue, id, 'children'], { limit: '50', after: query.after })
  const live = useLive<Page & { readonly children: readonly ChildResponse[] }>(path)
  return (
    <Card title="Children" aside={`${openChildren} open`}>
      <Loaded live={live}>
        {(page) => (
          <>
            <Table
              label="Children"
              rows={page.children}
              keyOf={({ step, position }) => `${position} ${step}`}
              columns={[
                {
                  name: 'Job',
                  kind: 'main',
                  cell: (child) => (
                    <>
                      <a class="job-link" href={jobLink(child.queue, child.id)}>
                        {child.step} {child.position + 1}{' '}
                        <small>
                          {child.queue} {child.id}
                        </small>
                      </a>
                      <Preview value={child.result} />
                      {child.error !== undefined && <span class="preview error">{child.error}</span>}
                    </>
                  ),
                },
                { name: 'State', cell: ({ state }) => <Badge tone={state}>{state}</Badge> },
              ]}
            />
            <Pages page={page} path={['queues', queue, 'jobs', id]} query={query} />
          </>
        )}
      </Loaded>
    </Card>
  )
}
