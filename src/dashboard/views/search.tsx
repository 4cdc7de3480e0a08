// The jobs of all queues that have a text.

import { jobsLink, type Query } from '../address.ts'
import type { ShownJob } from '../node/answers.ts'
import { localPath } from '../node/call.ts'
import { useLive } from '../node/live.ts'
import { Card, Empty, Loaded, Title } from '../parts/card.tsx'
import { JobList } from '../parts/job-table.tsx'

interface Found {
  readonly queues: readonly { readonly queue: string; readonly jobs: readonly ShownJob[]; readonly more: boolean }[]
  readonly more: boolean
}

const hint = 'The search reads data, results and errors, and knows whole ids, names and groups.'

export function SearchPage({ query: { search } }: { readonly query: Query }) {
  const live = useLive<Found>(search === undefined ? null : localPath(['jobs'], { search }), { isSearch: true })
  return (
    <>
      <Title name={search === undefined ? 'Find a job' : `Jobs with “${search}”`} above={[['Overview', '#/']]} />
      {search === undefined ? (
        <Empty>{hint}</Empty>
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
