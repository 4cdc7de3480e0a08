// Lists the jobs of a queue that match the filter in the URL, with buttons to change the selected jobs or all.

import { useState } from 'preact/hooks'
import { jobsLink, type Query } from '../../address.ts'
import { useAccess } from '../../node/access.ts'
import type { ErrorsResponse, JobPage, ShownJob, ShownJobState } from '../../node/answers.ts'
import { localPath } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Button } from '../../parts/action.tsx'
import { Card, Empty, Loaded, Timestamp } from '../../parts/card.tsx'
import { changeJobs, changeMatching, changes, changesFor, type JobAction } from '../../parts/job-changes.tsx'
import { JobList } from '../../parts/job-table.tsx'
import { type Column, Pages, Table } from '../../parts/table.tsx'
import { count, quantity } from '../../words.ts'
import { Filters } from './filters.tsx'

const jobsPerPage = '30'

export function QueueJobs({ queue, query }: { readonly queue: string; readonly query: Query }) {
  const { state, search, name, group, unique, error, from, to, held } = query
  const filter = { state, search, name, group, unique, error, from, to, held }
  return (
    <>
      {state === 'failed' && <Errors queue={queue} filter={filter} />}
      <Card>
        <Filters queue={queue} filter={filter} />
        <List key={JSON.stringify(query)} queue={queue} filter={filter} after={query.after} />
      </Card>
    </>
  )
}

function Errors({ queue, filter }: { readonly queue: string; readonly filter: Query }) {
  const live = useLive<ErrorsResponse>(localPath(['queues', queue, 'errors'], filter), { isSearch: true })
  if (live.value?.errors.length === 0) return null
  const all = filter.error !== undefined && (
    <a href={jobsLink(queue, { ...filter, error: undefined })}>Show all errors</a>
  )
  return (
    <Card title="Why they failed" aside={all}>
      <Loaded live={live}>
        {({ errors, others }) => (
          <>
            <Table
              label="Errors"
              rows={errors}
              keyOf={({ error }) => error}
              columns={[
                {
                  name: 'Error',
                  kind: 'main',
                  cell: ({ error }) => (
                    <a class="error-kind" href={jobsLink(queue, { ...filter, error })}>
                      {error}
                    </a>
                  ),
                },
                { name: 'Jobs', kind: 'number', cell: (kind) => <strong>{count(kind.count)}</strong> },
                { name: 'Newest', kind: 'number', cell: ({ newest }) => <Timestamp at={newest.at} /> },
                {
                  name: 'Actions',
                  kind: 'actions',
                  cell: ({ error }) => (
                    <Button act={() => changeMatching('retry', queue, { ...filter, error })}>Retry these…</Button>
                  ),
                },
              ]}
            />
            {others > 0 && <p class="foot">And {quantity(others, 'job')} with other errors.</p>}
          </>
        )}
      </Loaded>
    </Card>
  )
}

interface ListProps {
  readonly queue: string
  readonly filter: Query
  readonly after: string | undefined
}

function List({ queue, filter, after }: ListProps) {
  const { mayChange } = useAccess()
  const [selected, setSelected] = useState<readonly ShownJob[]>([])
  const { state, ...narrowing } = filter
  const isSearch = Object.values(narrowing).some(Boolean)
  // Jobs that have not ended are listed in the order in which they come up.
  const order = changesFor(state as ShownJobState).includes('cancel') ? 'oldest' : 'newest'
  const paged = { ...filter, order, after, limit: jobsPerPage, count: isSearch ? undefined : 'true' }
  const live = useLive<JobPage>(localPath(['jobs', queue], paged), { isSearch })
  // Counting a search scans every job, so the count is a separate request that does not delay the page.
  const needsCount = isSearch && live.value !== undefined && (live.value.more || after !== undefined)
  const counting = useLive<JobPage>(
    needsCount ? localPath(['jobs', queue], { ...filter, limit: '1', count: 'true' }) : null,
    { isSearch },
  )
  const total = needsCount ? counting.value?.count : (live.value?.count ?? live.value?.jobs.length)
  return (
    <Loaded live={live}>
      {(page) => {
        const isSelected = ({ id }: ShownJob) => selected.some((job) => job.id === id)
        // A selected job stays in sight when newer ones push it off the page.
        const gone = selected.filter(({ id }) => !page.jobs.some((job) => job.id === id))
        const jobs = order === 'oldest' ? [...gone, ...page.jobs] : [...page.jobs, ...gone]
        if (jobs.length === 0 && after === undefined) return <NoJobs queue={queue} filter={filter} />
        const chosen = jobs.filter(isSelected)
        const isAll = chosen.length > 0 && chosen.length === jobs.length
        const check: Column<ShownJob> = {
          name: 'Select',
          kind: 'check',
          head: (
            <input
              type="checkbox"
              aria-label="Select all on this page"
              checked={isAll}
              onChange={() => setSelected(isAll ? [] : jobs)}
            />
          ),
          cell: (job) => (
            <input
              type="checkbox"
              aria-label={`Select ${job.id}`}
              checked={isSelected(job)}
              onChange={() => setSelected(isSelected(job) ? chosen.filter((other) => other !== job) : [...chosen, job])}
            />
          ),
        }
        const ofChosen = (change: JobAction) => {
          const concerned = chosen.filter((job) => changesFor(job.state).includes(change))
          return (
            concerned.length > 0 && (
              <Button key={change} act={() => changeJobs(change, concerned, { changed: () => setSelected([]) })}>
                {changes[change].label}: {count(concerned.length)} selected
              </Button>
            )
          )
        }
        return (
          <>
            <div class="toolbar">
              <span>
                {total === undefined ? 'Counting…' : quantity(total, 'job')}, {order} first
                {chosen.length > 0 && ` · ${count(chosen.length)} selected`}
              </span>
              <div class="buttons">
                {chosen.length > 0 ? (
                  (Object.keys(changes) as JobAction[]).map(ofChosen)
                ) : (
                  <AllThatMatch queue={queue} filter={filter} jobs={jobs} />
                )}
              </div>
            </div>
            <JobList label="Jobs" jobs={jobs} check={mayChange && check} />
            <Pages page={page} path={['queues', queue, 'jobs']} query={{ ...filter, after }} />
          </>
        )
      }}
    </Loaded>
  )
}

/**
 * The message for an empty job list. It names a filter by error or unique key, because the form does not show those.
 */
function NoJobs({ queue, filter }: Omit<ListProps, 'after'>) {
  const { state, held, ...narrowing } = filter
  const { error, unique } = narrowing
  const kind = [held === 'true' && 'held', state, 'job'].filter(Boolean).join(' ')
  if (!Object.values(narrowing).some(Boolean)) return <Empty>There are no {kind}s.</Empty>
  const unseen = [error && `the error “${error}”`, unique && `the unique key “${unique}”`].filter(Boolean).join(' and ')
  return (
    <Empty>
      No {kind} {unseen && `with ${unseen} `}matches. <a href={jobsLink(queue, { state, held })}>Show all {kind}s</a>
    </Empty>
  )
}

/**
 * Buttons that change all jobs that match the filter. Each listed state gets its own buttons, because a change applies
 * to one state.
 */
function AllThatMatch({ queue, filter, jobs }: Omit<ListProps, 'after'> & { readonly jobs: readonly ShownJob[] }) {
  const isNarrowed = Object.values(filter).some(Boolean)
  const states = isNarrowed ? [...new Set(jobs.map(({ state }) => state))].sort() : []
  return (
    <>
      {states.flatMap((state) =>
        changesFor(state).map((change) => (
          <Button key={change + state} act={() => changeMatching(change, queue, { ...filter, state })}>
            {changes[change].label}: all {filter.state === undefined && `${state} `}that match…
          </Button>
        )),
      )}
    </>
  )
}
