// The keys with a prefix, and their values.

import { useState } from 'preact/hooks'
import { go, linkTo, type Query } from '../address.ts'
import type { KvListResponse } from '../node/answers.ts'
import { localPath } from '../node/call.ts'
import { useLive } from '../node/live.ts'
import { Card, Empty, Loaded, Timestamp, Title } from '../parts/card.tsx'
import { JsonText, Preview } from '../parts/json.tsx'
import { SearchBox } from '../parts/search-box.tsx'
import { Pages, Table } from '../parts/table.tsx'

type Item = KvListResponse['items'][number]

export function Keys({ query }: { readonly query: Query }) {
  const { prefix, after } = query
  const live = useLive<KvListResponse>(localPath(['kv'], { prefix, after, limit: '50' }))
  return (
    <>
      <Title name="Keys">
        <SearchBox label="Keys that begin with" value={prefix} search={(prefix) => go(linkTo(['keys'], { prefix }))} />
      </Title>
      <Card>
        <Loaded live={live}>
          {(page) =>
            page.items.length === 0 ? (
              <Empty>There are no {prefix && 'such '}keys.</Empty>
            ) : (
              <>
                <Table
                  label="Keys"
                  rows={page.items}
                  keyOf={({ key }) => key}
                  columns={[
                    { name: 'Key', kind: 'main', cell: (item) => <Entry item={item} /> },
                    { name: 'Expires', cell: expiryOf },
                    { name: 'Version', kind: 'number', cell: ({ modifiedIndex }) => modifiedIndex },
                  ]}
                />
                <Pages page={page} path={['keys']} query={query} />
              </>
            )
          }
        </Loaded>
      </Card>
    </>
  )
}

/** Each part of the key that ends in a slash leads to the keys with that prefix. */
function Entry({ item: { key, value } }: { readonly item: Item }) {
  const [isOpen, setOpen] = useState(false)
  const parts = key.split(/(?<=\/)/)
  return (
    <>
      <strong class="key">
        {parts.map((part, at) =>
          part.endsWith('/') ? (
            <a key={at} href={linkTo(['keys'], { prefix: parts.slice(0, at + 1).join('') })}>
              {part}
            </a>
          ) : (
            part
          ),
        )}
      </strong>
      <details onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>
          <Preview value={value} />
        </summary>
        {isOpen && <JsonText value={value} />}
      </details>
    </>
  )
}

function expiryOf({ expiresAt, session }: Item) {
  if (expiresAt !== undefined) return <Timestamp at={expiresAt} />
  return session === undefined ? <span class="zero">never</span> : `with session ${session}`
}
