// The commands with an index or a key, and the jobs of all queues that have a text. Without a text, recent commands.

import { jobsLink, type Query } from '../address.ts'
import type { ShownJob, ShownStatus } from '../node/answers.ts'
import { localPath, pathOf } from '../node/call.ts'
import { useLive } from '../node/live.ts'
import { Card, Empty, Loaded, Title } from '../parts/card.tsx'
import { JobList } from '../parts/job-table.tsx'
import { RecentCommands } from './application/commands.tsx'
import { MatchingCommands } from './application/matching-commands.tsx'

interface Found {
  readonly queues: readonly { readonly queue: string; readonly jobs: readonly ShownJob[]; readonly more: boolean }[]
  readonly more: boolean
}

const hint = 'The search reads the data, results and errors of jobs, and knows their whole ids, names and groups.'

export function SearchPage({ query }: { readonly query: Query }) {
  const status = useLive<ShownStatus>(pathOf(['status'], { queueLimit: '0' })).value
  const { search } = query
  const live = useLive<Found>(search === undefined ? null : localPath(['jobs'], { search }), { isSearch: true })
  return (
    <>
      <Title
        name={search === undefined ? 'Find a command or a job' : `Results for “${search}”`}
        above={[['Overview', '#/']]}
      />
      {status && search !== undefined && (
        <MatchingCommands
          key={`${query.before} ${search}`}
          status={status}
          query={query}
          isQuiet={Boolean(live.value?.queues.length)}
        />
      )}
      {search === undefined ? (
        <>
          <Empty>Give the index or the idempotency key of a command. {hint}</Empty>
          {status && <RecentCommands status={status} view="search" query={query} />}
        </>
      ) : (
        <Loaded live={live}>
          {({ queues, more }) => (
            <>
              {queues.length === 0 && <Empty>No job has this text. {hint} Ended jobs are kept only for a while.</Empty>}
              {queues.map(({ queue, jobs, more }) => (
                <Card
                  key={queue}
                  title={queue}
                  aside={
                    <a href={jobsLink(queue, { search })}>
                      {more ? `More match: see all in ${queue}` : `Open in ${queue}`}
                    </a>
                  }
                >
                  <JobList label={`Jobs of ${queue}`} jobs={jobs} />
                </Card>
              ))}
              {more && <Empty>Further queues were not searched. Give a longer text, or search in one queue.</Empty>}
            </>
          )}
        </Loaded>
      )}
    </>
  )
}
