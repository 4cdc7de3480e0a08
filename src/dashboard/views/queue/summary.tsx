// The summary of a queue: charts, groups, workers, memory and settings.

import { measuredDuration } from '../../../common/duration.ts'
import { roundedSize } from '../../../common/size.ts'
import { jobLink, jobsLink, linkTo } from '../../address.ts'
import type { GroupsResponse, HistoryResponse, QueueDiagnosis, QueueResponse } from '../../node/answers.ts'
import { localPath, pathOf } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Badge, Card, Empty, Facts, Loaded, Switch } from '../../parts/card.tsx'
import { Chart, type Line, unknownSteps } from '../../parts/chart.tsx'
import { waitWords } from '../../parts/queue-state.tsx'
import { Count, Table } from '../../parts/table.tsx'
import { capital, count, dateTime, quantity, settingText, shortCount, sum, unsetText } from '../../words.ts'

type Range = 'hour' | 'day'

interface SummaryProps {
  readonly queue: QueueResponse
  readonly workers: QueueDiagnosis['workers']
  readonly range: Range
}

export function Summary({ queue, workers, range }: SummaryProps) {
  const settings = Object.entries(queue.settings).map(
    ([name, value]) => [name, settingText(value ?? unsetText(name))] as const,
  )
  return (
    <>
      <History queue={queue.name} range={range} />
      <div class="columns">
        <div>
          <Groups queue={queue.name} />
          <Workers queue={queue} workers={workers} />
        </div>
        <div>
          <Memory bytes={queue.bytes} />
          <Card title="Settings">
            <Facts facts={settings} />
          </Card>
        </div>
      </div>
    </>
  )
}

function History({ queue, range }: { readonly queue: string; readonly range: Range }) {
  const live = useLive<HistoryResponse>(pathOf(['job-history'], { queues: queue, range }), { everyMs: 5000 })
  const ranges = (
    <Switch
      label="Range of the charts"
      choices={['hour', 'day'].map((each) => [
        `Last ${each}`,
        linkTo(['queues', queue], { range: each }),
        each === range,
      ])}
    />
  )
  return (
    <Card title="History" aside={ranges}>
      <Loaded live={live}>{(history) => <Charts history={history} />}</Loaded>
    </Card>
  )
}

function Charts({
  history: {
    since,
    from,
    stepMs,
    queues: [series],
  },
}: {
  readonly history: HistoryResponse
}) {
  if (series === undefined) return null
  const first = unknownSteps(series.done)
  const steps = { fromMs: Date.parse(from) + first * stepMs, stepMs }
  const per = stepMs === 60_000 ? 'per minute' : `per ${measuredDuration(stepMs)}`
  const total = (name: string, tone: string, values: Line['values']): Line => ({
    name,
    tone,
    values: values.slice(first),
    summary: count(sum(values)),
  })
  const mean = (tone: string, values: Line['values']): Line => {
    const newest = values.findLast((value) => value !== null) ?? null
    return {
      name: 'mean',
      tone,
      values: values.slice(first),
      summary: newest === null ? '–' : measuredDuration(newest),
    }
  }
  const attempts = series.retried.map((retried, at) => (retried === null ? null : sum([retried, series.failed[at]])))
  const failures = [total('attempts', 'delayed', attempts), total('jobs', 'failed', series.failed)]
  return (
    <>
      <div class="charts">
        <Chart
          {...steps}
          title={`Done ${per}`}
          hasBars
          format={shortCount}
          lines={[total('jobs', 'done', series.done)]}
        />
        <Chart {...steps} title={`Failed ${per}`} hasBars format={shortCount} lines={failures} />
        <Chart {...steps} title="Waiting time" format={measuredDuration} lines={[mean('waiting', series.waitMs)]} />
        <Chart {...steps} title="Run time" format={measuredDuration} lines={[mean('running', series.runMs)]} />
      </div>
      {since > from && <p class="foot">The charts begin on {dateTime(since)}. A node keeps them only in memory.</p>}
    </>
  )
}

function Groups({ queue }: { readonly queue: string }) {
  const live = useLive<GroupsResponse>(localPath(['queues', queue, 'groups']), { isSearch: true })
  const { value } = live
  const linkOf = (group: string) => <a href={jobsLink(queue, { group })}>{group}</a>
  return (
    <>
      {value !== undefined && value.blockedCount > 0 && (
        <Card title="Blocked groups" aside={quantity(value.blockedCount, 'group')}>
          <Table
            label="Blocked groups"
            rows={value.blocked}
            keyOf={({ group }) => group}
            columns={[
              {
                name: 'Group',
                kind: 'main',
                cell: ({ group, reason }) => (
                  <div class="named">
                    {linkOf(group)}
                    <Badge tone="warning">{waitWords[reason]}</Badge>
                  </div>
                ),
              },
              {
                name: 'Held back by',
                cell: ({ waitsFor }) => (
                  <a class="group" href={jobLink(queue, waitsFor)}>
                    {waitsFor}
                  </a>
                ),
              },
              { name: 'Waiting', kind: 'number', cell: ({ waiting }) => count(waiting) },
            ]}
          />
        </Card>
      )}
      <Card title="Busiest groups" aside={value !== undefined && value.count > 0 && quantity(value.count, 'group')}>
        <Loaded live={live}>
          {({ busiest }) =>
            busiest.length === 0 ? (
              <Empty>No open job has a group.</Empty>
            ) : (
              <Table
                label="Busiest groups"
                rows={busiest}
                keyOf={({ group }) => group}
                columns={[
                  { name: 'Group', kind: 'main', cell: ({ group }) => linkOf(group) },
                  { name: 'Waiting', kind: 'number', cell: ({ waiting }) => <Count value={waiting} /> },
                  { name: 'Delayed', kind: 'number', cell: ({ delayed }) => <Count value={delayed} /> },
                  { name: 'Running', kind: 'number', cell: ({ running }) => <Count value={running} /> },
                ]}
              />
            )
          }
        </Loaded>
      </Card>
    </>
  )
}

function Workers({ queue, workers }: Omit<SummaryProps, 'range'>) {
  // Workers that ask for their jobs have no slots.
  const offer = workers.some(({ takes }) => takes) ? '' : ` with ${quantity(queue.slots, 'slot')}`
  return (
    <Card title="Workers" aside={queue.workers > 0 && `${quantity(queue.workers, 'worker')}${offer}`}>
      {workers.length === 0 ? (
        <Empty>No worker takes the jobs of this queue.</Empty>
      ) : (
        <Table
          label="Workers"
          rows={workers}
          keyOf={({ session }) => session}
          columns={[
            {
              name: 'Worker',
              kind: 'main',
              cell: ({ label, session, isSilent, slots, takes }) => (
                <div class="named">
                  {label ?? `session ${session}`}
                  {isSilent && <Badge tone="warning">does not answer</Badge>}
                  {slots === 0 && !takes && <Badge tone="quiet">stopping</Badge>}
                </div>
              ),
            },
            { name: 'Node', cell: ({ member }) => member },
            {
              name: 'Failures in a row',
              kind: 'number',
              cell: ({ failures }) => <Count value={failures} tone="failed" />,
            },
            {
              name: 'Busy',
              kind: 'number',
              cell: ({ running, slots, takes }) =>
                takes || slots === 0 ? count(running) : `${count(running)} of ${count(slots)}`,
            },
          ]}
        />
      )}
    </Card>
  )
}

const partNames: Readonly<Record<string, string>> = {
  keptData: 'Data of done jobs',
  keptIds: 'Kept ids',
  groupStarts: 'Starts of groups',
}

function Memory({ bytes }: { readonly bytes: Readonly<Record<string, number>> }) {
  const parts = Object.entries(bytes).filter(([, taken]) => taken > 0)
  return (
    <Card title="Memory" aside={roundedSize(sum(Object.values(bytes)))}>
      {parts.length > 0 && (
        <div class="shares">
          {parts.map(([name, taken]) => (
            <span key={name} class={name} style={{ flexGrow: taken }} />
          ))}
        </div>
      )}
      <Facts
        facts={parts.map(([name, taken]) => [
          partNames[name] ?? capital(name),
          <span key={name} class={`dot ${name}`}>
            {roundedSize(taken)}
          </span>,
        ])}
      />
    </Card>
  )
}
