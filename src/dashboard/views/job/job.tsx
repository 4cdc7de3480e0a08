// One job: why it has failed or does not run, its timeline, its data, its attempts and its family.

import { prefixes } from '../../../common/workflow.ts'
import { jobLink, jobsLink, type Query, queueLink } from '../../address.ts'
import type { ShownJob } from '../../node/answers.ts'
import { localPath } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Button } from '../../parts/action.tsx'
import { Badge, Card, Empty, type Fact, Facts, Loaded, Timestamp, Title } from '../../parts/card.tsx'
import { JobActions } from '../../parts/job-table.tsx'
import { JsonText } from '../../parts/json.tsx'
import { awaitedMessages } from '../../waits.ts'
import { capital, settingText, unsetText } from '../../words.ts'
import { AttemptList } from './attempts.tsx'
import { Children } from './children.tsx'
import { editData } from './edit-data.tsx'
import { sendMessage } from './send-message.tsx'
import { Timeline } from './timeline.tsx'
import { Why } from './why.tsx'

interface JobViewProps {
  readonly queue: string
  readonly id: string
  readonly query: Query
}

export function JobView({ queue, id, query }: JobViewProps) {
  const live = useLive<ShownJob>(localPath(['jobs', queue, id]))
  const job = live.error?.status ? undefined : live.value
  const above = [
    ['Overview', '#/'],
    [queue, queueLink(queue)],
    ...(job ? [[`${capital(job.state)} jobs`, jobsLink(queue, { state: job.state })] as const] : []),
  ] as const
  return (
    <>
      <Title name={job?.name ?? id} above={above} badge={job && <Badge tone={job.state}>{job.state}</Badge>}>
        {job && job.state !== 'done' && job.state !== 'cancelled' && <Changes job={job} />}
      </Title>
      <Loaded live={live}>{(job) => <Record job={job} query={query} />}</Loaded>
    </>
  )
}

function Changes({ job }: { readonly job: ShownJob }) {
  const awaitsMessage = awaitedMessages(job).length > 0
  return (
    <>
      <JobActions job={job} isProminent />
      {job.state !== 'running' && (
        <Button act={() => editData(job)}>{job.state === 'failed' ? 'Edit and retry…' : 'Edit data…'}</Button>
      )}
      <Button kind={awaitsMessage ? 'primary' : undefined} act={() => sendMessage(job)}>
        Send a message…
      </Button>
    </>
  )
}

/** Whether another card shows this entry of the meta. */
function isShownElsewhere(entry: string): boolean {
  return entry === 'progress' || Object.values(prefixes).some((prefix) => entry.startsWith(prefix))
}

function Record({ job, query }: { readonly job: ShownJob; readonly query: Query }) {
  const others = Object.entries(job.meta ?? {}).filter(([entry]) => !isShownElsewhere(entry))
  const hasChildren = job.openChildren !== undefined && job.state !== 'done' && job.state !== 'cancelled'
  return (
    <>
      <Why job={job} />
      <Timeline job={job} query={query} />
      <div class="columns">
        <div>
          {hasChildren && <Children job={job} query={query} />}
          {job.progress !== undefined && <Progress value={job.progress} />}
          <Card title="Data">
            {job.data === undefined ? (
              <Empty>The data of this job is no longer kept.</Empty>
            ) : (
              <JsonText value={job.data} />
            )}
          </Card>
          {job.result !== undefined && (
            <Card title="Result">
              <JsonText value={job.result} />
            </Card>
          )}
          <AttemptList job={job} />
        </div>
        <div>
          <Card title="Details">
            <Facts facts={factsOf(job)} />
          </Card>
          {others.length > 0 && (
            <Card title="Meta">
              <JsonText value={Object.fromEntries(others)} />
            </Card>
          )}
        </div>
      </div>
    </>
  )
}

const settingNames: Readonly<Record<string, string>> = {
  attempts: 'Attempts allowed',
  minBackoff: 'Shortest wait to retry',
  maxBackoff: 'Longest wait to retry',
  maxRun: 'Time limit of an attempt',
  keep: 'Kept if done or cancelled',
  expires: 'Expires unless started within',
  onFailure: 'Failure is reported to',
}

function factsOf(job: ShownJob): readonly Fact[] {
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
    ['Added', addedAt && <Timestamp at={addedAt} isExact />],
    [state === 'delayed' ? 'Due' : capital(state), <Timestamp key="at" at={job.at} isExact />],
    ['Worker', worker && `${worker.label ?? `session ${worker.session}`} on ${worker.member}`],
    ['Attempts made', job.attempts],
    ['Priority', job.priority],
    ...Object.entries(job.settings ?? {}).map(
      ([setting, value]): Fact => [settingNames[setting] ?? setting, settingText(value ?? unsetText(setting))],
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
      <JsonText value={value} />
    </Card>
  )
}
