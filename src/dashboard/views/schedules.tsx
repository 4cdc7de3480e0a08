// The schedules, with their last and next runs.

import { type Query, queueLink } from '../address.ts'
import type { ListPage, ScheduleResponse, ScheduleRun } from '../node/answers.ts'
import { call, localPath, pathOf } from '../node/call.ts'
import { useLive } from '../node/live.ts'
import { Button, type Question } from '../parts/action.tsx'
import { Badge, Card, Empty, Loaded, Timestamp, Title } from '../parts/card.tsx'
import { Preview } from '../parts/json.tsx'
import { Pages, Table } from '../parts/table.tsx'
import { dateTime, viewerZone } from '../words.ts'

export function SchedulesPage({ query }: { readonly query: Query }) {
  const path = localPath(['schedules'], { words: 'true', limit: '25', after: query.after })
  const live = useLive<ListPage & { readonly schedules: readonly ScheduleResponse[] }>(path, { everyMs: 5000 })
  const timeOr = (at: string | null, otherwise: string) =>
    at === null ? <span class="zero">{otherwise}</span> : <Timestamp at={at} isExact />
  return (
    <>
      <Title name="Schedules">
        <small>Runs are shown in your time zone, {viewerZone}.</small>
      </Title>
      <Card>
        <Loaded live={live}>
          {(page) =>
            page.schedules.length === 0 ? (
              <Empty>There are no schedules.</Empty>
            ) : (
              <>
                <Table
                  label="Schedules"
                  rows={page.schedules}
                  keyOf={({ name }) => name}
                  columns={[
                    { name: 'Schedule', kind: 'main', cell: (schedule) => <Summary schedule={schedule} /> },
                    {
                      name: 'Adds',
                      cell: ({ job }) =>
                        job ? (
                          <a class="group" href={queueLink(job.queue)}>
                            {job.queue}
                          </a>
                        ) : (
                          'a command'
                        ),
                    },
                    // The cluster does not count "Run now" as a run of the schedule.
                    { name: 'Last regular run', cell: ({ last }) => timeOr(last, 'none') },
                    {
                      name: 'Next run',
                      cell: ({ next, isPaused, isPausedByRestore }) => {
                        if (isPausedByRestore) return <Badge tone="warning">paused by a restore</Badge>
                        return isPaused ? <Badge tone="quiet">paused</Badge> : timeOr(next, 'none')
                      },
                    },
                    {
                      name: 'Actions',
                      kind: 'actions',
                      cell: (schedule) => (
                        <>
                          <Button act={() => runNow(schedule)}>Run now…</Button>{' '}
                          <Button act={() => (schedule.isPaused ? resume(schedule) : pause(schedule))}>
                            {schedule.isPaused ? 'Resume…' : 'Pause'}
                          </Button>
                        </>
                      ),
                    },
                  ]}
                />
                <Pages page={page} path={['schedules']} query={query} />
              </>
            )
          }
        </Loaded>
      </Card>
    </>
  )
}

function Summary({ schedule: { name, inWords, cron, at } }: { readonly schedule: ScheduleResponse }) {
  return (
    <>
      <strong>{name}</strong>
      <p>
        {at === undefined ? inWords : `Once, on ${dateTime(at)}`}{' '}
        {cron !== undefined && <code class="chip">{cron}</code>}
      </p>
    </>
  )
}

async function pause({ name }: ScheduleResponse): Promise<string> {
  await call('POST', pathOf(['schedules', name, 'pause']))
  return `The schedule ${name} is paused. Its earlier jobs and commands still run.`
}

function resume({ name, missed, isPausedByRestore }: ScheduleResponse): Question {
  return {
    title: `Resume ${name}?`,
    agree: 'Resume',
    body: (
      <>
        <p>
          Runs that were due in the last minute happen now. Older ones are{' '}
          {missed === 'skip' ? 'skipped' : 'merged into one run'}.
        </p>
        {isPausedByRestore && <p>Runs that happened after the backup was made count as missed, so they may repeat.</p>}
      </>
    ),
    async run() {
      const { count } = await call<{ readonly count: number }>('POST', pathOf(['schedules', name, 'resume']))
      return count === 0 ? `No schedule ${name} is paused.` : `The schedule ${name} is resumed.`
    },
  }
}

function runNow({ name, job, command }: ScheduleResponse): Question {
  return {
    title: `Run ${name} now?`,
    agree: 'Run now',
    body: (
      <>
        <p>
          This {job ? `adds a job to ${job.queue}` : 'sends its command to the application'}. The next regular run stays
          as it is.
        </p>
        <Preview value={job ? job.data : command} />
      </>
    ),
    async run() {
      const { job: added } = await call<ScheduleRun>('POST', pathOf(['schedules', name, 'run']))
      if (added === undefined) return `The command of ${name} is committed.`
      return added.existed
        ? `The job ${added.id} of ${added.queue} was already waiting.`
        : `Added the job ${added.id} to ${added.queue}.`
    },
  }
}
