// The last minutes of this node: charts and events.

import { measuredDuration } from '../../../common/duration.ts'
import type { ActivityResponse } from '../../node/answers.ts'
import { pathOf } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Card, Loaded, Timestamp } from '../../parts/card.tsx'
import { Chart, type Line } from '../../parts/chart.tsx'
import { Table } from '../../parts/table.tsx'
import { shortCount } from '../../words.ts'

const maxEvents = 12

export function ActivityPage() {
  const live = useLive<ActivityResponse>(pathOf(['activity']))
  return (
    <Loaded live={live}>
      {({ samples, sampleEveryMs: stepMs, events }) => {
        const chart = (title: string, tone: string, values: Line['values'], format: (value: number) => string) => {
          const newest = values.at(-1) ?? null
          const lines = [{ name: 'now', tone, values, summary: newest === null ? '–' : format(newest) }]
          return (
            <Chart
              title={title}
              fromMs={live.atMs - samples.length * stepMs}
              stepMs={stepMs}
              format={format}
              lines={lines}
            />
          )
        }
        const lags = samples.map(({ applicationLagMs }) => applicationLagMs)
        return (
          <>
            <Card title="Last minutes">
              <div class="charts">
                {chart(
                  'Commits per second',
                  'waiting',
                  samples.map(({ commitsPerSecond }) => commitsPerSecond),
                  shortCount,
                )}
                {chart(
                  'Commit latency',
                  'running',
                  samples.map(({ commitLatencyMs }) => commitLatencyMs),
                  measuredDuration,
                )}
                {lags.some((lag) => lag !== null) && chart('Application delay', 'delayed', lags, measuredDuration)}
              </div>
            </Card>
            <Card title="Last events on this node">
              <Table
                label="Events"
                rows={events.slice(-maxEvents).reverse()}
                keyOf={({ at, what }) => at + what}
                columns={[
                  { name: 'Event', kind: 'main', cell: ({ what }) => what },
                  { name: 'When', kind: 'number', cell: ({ at }) => <Timestamp at={at} /> },
                ]}
              />
            </Card>
          </>
        )
      }}
    </Loaded>
  )
}
