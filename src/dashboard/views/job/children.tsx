// The children of a job: how many have ended, and a list that can be narrowed to one state and one step.

import { jobLink, type Query } from '../../address.ts'
import type { ChildResponse, ListPage, ShownJob } from '../../node/answers.ts'
import { localPath } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Badge, Card, Empty, Loaded, Switch } from '../../parts/card.tsx'
import { Preview } from '../../parts/json.tsx'
import { Pages, Table } from '../../parts/table.tsx'
import { capital, count, sum } from '../../words.ts'

const states = ['all', 'failed', 'waiting', 'delayed', 'running', 'blocked', 'done', 'cancelled'] as const

export function Children({ job, query }: { readonly job: ShownJob; readonly query: Query }) {
  const { queue, id, openChildren = 0, timeline = [] } = job
  const { step, after, children: state = 'all' } = query
  const filter = { step, state: state === 'all' ? undefined : state }
  const path = localPath(['jobs', queue, id, 'children'], { ...filter, limit: '50', after })
  const live = useLive<ListPage & { readonly children: readonly ChildResponse[] }>(path)
  const linkWith = (changed: Query) => jobLink(queue, id, { ...query, after: undefined, ...changed })
  // The totals include children that are announced and not yet added, so the bar does not run backwards meanwhile.
  const total = sum(timeline.map(({ children }) => children?.total))
  const ended = total - sum(timeline.map(({ children }) => children?.open))
  return (
    <Card
      title="Children"
      aside={total > 0 ? `${count(ended)} of ${count(total)} ended` : `${count(openChildren)} open`}
    >
      {total > 0 && <progress aria-label="Children that have ended" value={ended} max={total} />}
      <div class="toolbar">
        <Switch
          label="Children by state"
          choices={states.map((each) => [capital(each), linkWith({ children: each }), each === state])}
        />
        {step !== undefined && (
          <span>
            Only those of {step}. <a href={linkWith({ step: undefined })}>Show all steps</a>
          </span>
        )}
      </div>
      <Loaded live={live}>
        {(page) => (
          <>
            {page.children.length === 0 ? (
              <Empty>There are no {filter.state} children.</Empty>
            ) : (
              <Table
                label="Children"
                rows={page.children}
                keyOf={({ step, position }) => `${position} ${step}`}
                columns={[
                  { name: 'Job', kind: 'main', cell: (child) => <Child child={child} /> },
                  { name: 'State', cell: ({ state }) => <Badge tone={state}>{state}</Badge> },
                ]}
              />
            )}
            <Pages page={page} path={['queues', queue, 'jobs', id]} query={query} />
          </>
        )}
      </Loaded>
    </Card>
  )
}

/** Positions count from 0, as in the handler's list and in the parent's error. */
function Child({ child: { queue, id, step, position, result, error } }: { readonly child: ChildResponse }) {
  return (
    <>
      <a class="job-link" href={jobLink(queue, id)}>
        {step} {position}{' '}
        <small>
          {queue} {id}
        </small>
      </a>
      <Preview value={result} />
      {error !== undefined && <span class="preview error">{error}</span>}
    </>
  )
}
