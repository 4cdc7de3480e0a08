// The record of who did what, the newest first.

import { linkTo, type Query } from '../../address.ts'
import type { ActionResponse } from '../../node/answers.ts'
import { localPath } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Badge, Card, Empty, Loaded, Timestamp } from '../../parts/card.tsx'
import { Table } from '../../parts/table.tsx'
import { capital, count } from '../../words.ts'

const fewActions = 15

export function AuditPage({ query }: { readonly query: Query }) {
  const live = useLive<{ readonly actions: readonly ActionResponse[] }>(localPath(['audit']), { everyMs: 10_000 })
  return (
    <Card title="Who did what">
      <Loaded live={live}>
        {({ actions }) => {
          if (actions.length === 0) return <Empty>No action is recorded yet.</Empty>
          const rows = (query.actions === 'all' ? actions : actions.slice(-fewActions)).toReversed()
          return (
            <>
              <Table
                label="Who did what"
                rows={rows}
                keyOf={({ index, at }) => `${index} ${at}`}
                columns={[
                  {
                    name: 'Action',
                    kind: 'main',
                    cell: ({ what, state }) => (
                      <>
                        {capital(what)} {state !== 'done' && <Badge tone="warning">{state}</Badge>}
                      </>
                    ),
                  },
                  { name: 'Changed', kind: 'number', cell: (action) => action.count !== null && count(action.count) },
                  { name: 'By', cell: ({ by }) => by },
                  { name: 'Through', cell: ({ through }) => through },
                  { name: 'When', kind: 'number', cell: ({ at }) => <Timestamp at={at} /> },
                ]}
              />
              {rows.length < actions.length && (
                <p class="foot">
                  <a href={linkTo(['cluster'], { ...query, actions: 'all' })}>Show all {count(actions.length)}</a>
                </p>
              )}
            </>
          )
        }}
      </Loaded>
    </Card>
  )
}
