// The locks that are held, with their holders and lines.

import { go, linkTo, type Query } from '../address.ts'
import type { ListPage, LockResponse } from '../node/answers.ts'
import { call, localPath, pathOf } from '../node/call.ts'
import { useLive } from '../node/live.ts'
import { Button, type Question } from '../parts/action.tsx'
import { Badge, Card, Empty, Loaded, Title } from '../parts/card.tsx'
import { SearchBox } from '../parts/search-box.tsx'
import { Pages, Table } from '../parts/table.tsx'
import { age, count } from '../words.ts'

type LocksPage = ListPage & { readonly locks: readonly LockResponse[] }

export function LocksPage({ query }: { readonly query: Query }) {
  const { prefix, after } = query
  const live = useLive<LocksPage>(localPath(['locks'], { prefix, after, line: 'true', limit: '50' }))
  return (
    <>
      <Title name="Locks">
        <SearchBox
          label="Names that begin with"
          value={prefix}
          search={(prefix) => go(linkTo(['locks'], { prefix }))}
        />
      </Title>
      <Card>
        <Loaded live={live}>
          {(page) =>
            page.locks.length === 0 ? (
              <Empty>No {prefix && 'such '}lock is held.</Empty>
            ) : (
              <>
                <Table
                  label="Locks"
                  rows={page.locks}
                  keyOf={({ name }) => name}
                  columns={[
                    {
                      name: 'Lock',
                      kind: 'main',
                      cell: ({ name, revoked }) => (
                        <div class="named">
                          <strong>{name}</strong>
                          {revoked && <Badge tone="warning">revoked</Badge>}
                        </div>
                      ),
                    },
                    { name: 'Holder', cell: (lock) => <Claim claim={lock} /> },
                    { name: 'In line', cell: (lock) => <Line lock={lock} /> },
                    { name: 'Fencing token', kind: 'number', cell: ({ fencingToken }) => fencingToken },
                    {
                      name: 'Actions',
                      kind: 'actions',
                      cell: (lock) => !lock.revoked && <Button act={() => revoke(lock)}>Revoke…</Button>,
                    },
                  ]}
                />
                <Pages page={page} path={['locks']} query={query} />
              </>
            )
          }
        </Loaded>
      </Card>
    </>
  )
}

type ClaimOf = NonNullable<LockResponse['line']>[number]

function nameOf({ label, session }: ClaimOf): string {
  return label ?? `session ${session}`
}

function Claim({ claim }: { readonly claim: ClaimOf }) {
  return (
    <span class="claim">
      <span class="group">{nameOf(claim)}</span>
      <small>
        on {claim.member}, for {age(claim.since)}
      </small>
    </span>
  )
}

function Line({ lock: { line = [], waiting } }: { readonly lock: LockResponse }) {
  if (waiting === 0) return <span class="zero">none</span>
  return (
    <ol class="line">
      {line.map((claim, at) => (
        <li key={at}>
          <Claim claim={claim} />
        </li>
      ))}
      {waiting > line.length && <li>and {count(waiting - line.length)} more</li>}
    </ol>
  )
}

function revoke(lock: LockResponse): Question {
  const { name, fencingToken } = lock
  return {
    title: `Take ${name} from ${nameOf(lock)}?`,
    agree: 'Revoke',
    isDangerous: true,
    body: <p>The holder is told to stop. The next in line gets the lock when it has stopped, or after 10 s.</p>,
    async run() {
      const {
        locks: [now],
      } = await call<LocksPage>('GET', pathOf(['locks'], { prefix: name, limit: '1' }))
      if (now?.name !== name || now.fencingToken !== fencingToken)
        throw new Error(`${nameOf(lock)} no longer holds this lock.`)
      await call('DELETE', pathOf(['locks', name]))
      return `The lock ${name} is revoked.`
    },
  }
}
