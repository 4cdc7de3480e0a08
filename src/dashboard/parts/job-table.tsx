// Jobs in a table, with what tells them apart.

import { jobLink } from '../address.ts'
import type { ShownJob } from '../node/answers.ts'
import { lastErrorOf, waitTexts } from '../waits.ts'
import { Button } from './action.tsx'
import { Badge, Timestamp } from './card.tsx'
import { asksFirst, changeJobs, changes, changesFor, type JobAction } from './job-changes.tsx'
import { Preview } from './json.tsx'
import { type Column, Table } from './table.tsx'

interface JobTableProps {
  readonly label: string
  readonly jobs: readonly ShownJob[]
  readonly check?: Column<ShownJob> | false
}

export function JobList({ label, jobs, check = false }: JobTableProps) {
  return (
    <Table
      label={label}
      rows={jobs}
      keyOf={({ id }) => id}
      columns={[
        check,
        { name: 'Job', kind: 'main', cell: (job) => <Summary job={job} /> },
        jobs.some(({ group }) => group !== null) && {
          name: 'Group',
          cell: ({ group }) => group !== null && <span class="group">{group}</span>,
        },
        { name: 'State', cell: ({ state }) => <Badge tone={state}>{state}</Badge> },
        { name: 'Attempts', kind: 'number minor', cell: ({ attempts }) => attempts },
        { name: 'When', kind: 'number', cell: ({ at }) => <Timestamp at={at} /> },
        {
          name: 'Actions',
          kind: 'actions',
          cell: (job) => (
            <div class="buttons">
              <JobActions job={job} />
            </div>
          ),
        },
      ]}
    />
  )
}

function Summary({ job }: { readonly job: ShownJob }) {
  const { queue, id, name, data, result } = job
  const waits = job.state === 'running' ? [] : waitTexts(job)
  return (
    <>
      <a class="job-link" href={jobLink(queue, id)}>
        {name ?? id} {name !== null && <small>{id}</small>}
      </a>
      <Preview value={data === undefined ? result : data} />
      {waits.length > 0 && <span class="preview wait">{waits.join(' · ')}</span>}
      <LastError job={job} />
    </>
  )
}

/** An error is red only while it holds the job back. After a retry, it is history. */
function LastError({ job }: { readonly job: ShownJob }) {
  const { state } = job
  const { error, step } = lastErrorOf(job) ?? {}
  if (error === undefined) return null
  if (job.expired) return <span class="preview">{error}</span>
  const place = step === undefined ? '' : ` in ${step}`
  if (state !== 'failed' && state !== 'delayed') return <span class="preview">{`earlier error${place}: ${error}`}</span>
  return <span class="preview error">{place === '' ? error : `failed${place}: ${error}`}</span>
}

export function JobActions({ job, isProminent = false }: { readonly job: ShownJob; readonly isProminent?: boolean }) {
  return (
    <>
      {changesFor(job.state).map((change) => (
        <Button key={change} kind={isProminent ? kindOf(change, job) : undefined} act={() => changeJobs(change, [job])}>
          {changes[change].label + (asksFirst(change, job) ? '…' : '')}
        </Button>
      ))}
    </>
  )
}

/** Ending a wait is not the usual thing to do, so its button does not stand out. */
function kindOf(change: JobAction, job: ShownJob): 'primary' | 'danger' | undefined {
  if (change === 'cancel') return 'danger'
  return asksFirst(change, job) ? undefined : 'primary'
}
