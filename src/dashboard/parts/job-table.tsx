// Jobs in a table, with what tells them apart.

import { jobLink } from '../address.ts'
import type { Job } from '../node/answers.ts'
import { Action } from './action.tsx'
import { Badge, Time } from './card.tsx'
import { changeJobs, changes, changesFor } from './job-changes.tsx'
import { Preview } from './json.tsx'
import { type Column, Table } from './table.tsx'

interface JobTableProps {
  readonly label: string
  readonly jobs: readonly Job[]
  readonly check?: Column<Job> | false
}

export function JobTable({ label, jobs, check = false }: JobTableProps) {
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
        { name: 'When', kind: 'number', cell: ({ at }) => <Time at={at} /> },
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

function Summary({ job: { queue, id, name, data, result, error } }: { readonly job: Job }) {
  return (
    <>
      <a class="job-link" href={jobLink(queue, id)}>
        {name ?? id} {name !== null && <small>{id}</small>}
      </a>
      <Preview value={data === undefined ? result : data} />
      {error !== null && <span class="preview error">{error}</span>}
    </>
  )
}

export function JobActions({ job, isProminent = false }: { readonly job: Job; readonly isProminent?: boolean }) {
  return (
    <>
      {changesFor(job.state).map((change) => (
        <Action
          key={change}
          kind={isProminent ? (change === 'cancel' ? 'danger' : 'primary') : undefined}
          act={() => changeJobs(change, [job])}
        >
          {change === 'cancel' ? 'Cancel…' : changes[change].label}
        </Action>
      ))}
    </>
  )
}
