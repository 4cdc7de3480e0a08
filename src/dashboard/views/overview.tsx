// The first view: what is wrong, the queues, the commands, and the members. Without jobs, the commands come first.

import { measuredDuration } from '../../common/duration.ts'
import { roundedSize } from '../../common/size.ts'
import { joinEqualProblems } from '../../server/status/equal-problems.ts'
import { openFailuresOf } from '../../server/status/open-failures.ts'
import { go, jobsLink, linkTo, type Query, queueLink } from '../address.ts'
import { useAccess } from '../node/access.ts'
import type { HistoryResponse, ShownJobState, ShownQueue, ShownStatus } from '../node/answers.ts'
import { pathOf } from '../node/call.ts'
import { useLive } from '../node/live.ts'
import { Card, Empty, Facts } from '../parts/card.tsx'
import { SmallChart, unknownSteps } from '../parts/chart.tsx'
import { Icon } from '../parts/icon.tsx'
import { Members } from '../parts/members.tsx'
import { outageWords, Problems } from '../parts/problems.tsx'
import { QueueState } from '../parts/queue-state.tsx'
import { SearchBox } from '../parts/search-box.tsx'
import { type Column, Count, Table } from '../parts/table.tsx'
import { capital, clock, count, quantity, sum } from '../words.ts'
import { hasDeliveries } from './application/application.tsx'
import { NewestCommands } from './application/commands.tsx'

const maxQueues = 50

export function statusQueryOf({ queues }: Query): Query {
  return { queueSearch: queues, queueLimit: String(maxQueues) }
}

export function Overview({ status, query }: { readonly status: ShownStatus; readonly query: Query }) {
  const { problems, store } = status
  const outage = outageWords(status)
  const { selected } = store
  const { seesJobs } = useAccess()
  const isWithoutJobs = selected?.queues === 0 && !query.queues
  const commands = seesJobs && (
    <NewestCommands status={status} hasDeliveries={hasDeliveries(status)} isOptional={!isWithoutJobs} />
  )
  return (
    <>
      <h1 class="unseen">Overview</h1>
      {outage !== null && (
        <p class="card verdict critical">
          <Icon name="critical" /> {capital(outage)}.
        </p>
      )}
      {problems.length === 0 && (
        <p class="card verdict good">
          <Icon name="good" /> {status.diagnosis}
        </p>
      )}
      <Problems problems={joinEqualProblems(status)} />
      {isWithoutJobs && commands}
      {selected && !isWithoutJobs && (
        <Facts
          kind="figures"
          facts={(['waiting', 'delayed', 'running', 'failed'] as const).map((state) => [
            capital(state),
            count(selected[state]),
          ])}
        />
      )}
      <Queues queues={store.queues} total={selected?.queues ?? 0} search={query.queues} />
      {!isWithoutJobs && commands}
      <Members status={status} showsAll={false} />
    </>
  )
}

interface QueuesProps {
  readonly queues: readonly ShownQueue[]
  readonly total: number
  readonly search: string | undefined
}

function Queues({ queues, total, search }: QueuesProps) {
  const { seesJobs } = useAccess()
  // Sort the queues here, because the node's order changes every second. Rows that move under the pointer cause wrong
  // clicks.
  const needsAttention = (queue: ShownQueue) =>
    Number(queue.isStuck) * 2 + Number(openFailuresOf(queue) > 0 || Boolean(queue.fullAt))
  const rows = queues.toSorted((a, b) => needsAttention(b) - needsAttention(a) || a.name.localeCompare(b.name))
  const names = rows
    .map(({ name }) => name)
    .sort()
    .join()
  const path = seesJobs && names !== '' ? pathOf(['job-history'], { queues: names }) : null
  const history = useLive<HistoryResponse>(path, { everyMs: 10_000, keepsPrevious: true }).value
  const counted = (state: ShownJobState & keyof ShownQueue): Column<ShownQueue> => ({
    name: capital(state),
    kind: 'number',
    cell: (queue) => (
      <Count value={queue[state]} tone={state} link={seesJobs ? jobsLink(queue.name, { state }) : undefined} />
    ),
  })
  const chartOf = ({ name }: ShownQueue) => {
    const series = history?.queues.find(({ queue }) => queue === name)
    const first = unknownSteps(series?.done)
    return <SmallChart done={series?.done.slice(first) ?? []} failed={series?.failed.slice(first) ?? []} />
  }
  const isShort = history !== undefined && history.since > history.from
  return (
    <Card
      title="Queues"
      aside={<SearchBox label="Filter queues" value={search} search={(queues) => go(linkTo([], { queues }))} />}
    >
      {rows.length === 0 ? (
        <Empty>{whyNoQueues(total, search)}</Empty>
      ) : (
        <Table
          label="Queues"
          rows={rows}
          keyOf={({ name }) => name}
          columns={[
            { name: 'Queue', kind: 'main', cell: (queue) => <Name queue={queue} isLink={seesJobs} /> },
            seesJobs && { name: isShort ? `Since ${clock(history.since)}` : 'Last hour', kind: 'minor', cell: chartOf },
            counted('waiting'),
            {
              name: 'Oldest',
              kind: 'number minor',
              cell: ({ oldestWaitingMs: ms }) => (ms === null ? <span class="zero">–</span> : measuredDuration(ms)),
            },
            counted('delayed'),
            counted('running'),
            rows.some(({ blocked }) => blocked) && counted('blocked'),
            counted('failed'),
            { name: 'Done', kind: 'number minor', cell: ({ totals }) => <Count value={totals.done} /> },
            { name: 'Workers', kind: 'number minor', cell: ({ workers }) => <Count value={workers} /> },
            !seesJobs && {
              name: 'Memory',
              kind: 'number minor',
              cell: ({ bytes }) => roundedSize(sum(Object.values(bytes))),
            },
          ]}
        />
      )}
      {total > rows.length && rows.length > 0 && (
        <p class="foot">
          And {quantity(total - rows.length, 'more queue')}. Those that need attention are above. Filter to find the
          others.
        </p>
      )}
    </Card>
  )
}

function whyNoQueues(total: number, search: string | undefined): string {
  // The last status may come from another view, which asks only for the number of queues.
  if (total > 0) return 'The list of queues appears when the node answers.'
  return search ? 'No queue has this text in its name.' : 'A queue appears here with its first job or worker.'
}

function Name({ queue, isLink }: { readonly queue: ShownQueue; readonly isLink: boolean }) {
  return (
    <div class="named">
      {isLink ? <a href={queueLink(queue.name)}>{queue.name}</a> : <strong>{queue.name}</strong>}
      <QueueState queue={queue} />
    </div>
  )
}
