// A table. On a phone each row becomes a block, in which every cell has the name of its column.

import type { ComponentChildren } from 'preact'
import { linkTo, type Query } from '../address.ts'
import type { ListPage } from '../node/answers.ts'
import { count } from '../words.ts'

export interface Column<Row> {
  readonly name: string
  /** In place of the name. */
  readonly head?: ComponentChildren
  /** `main` takes the spare width. `minor` is left out on a phone. */
  readonly kind?: 'main' | 'number' | 'number minor' | 'minor' | 'check' | 'actions'
  readonly cell: (row: Row) => ComponentChildren
}

interface TableProps<Row> {
  readonly label: string
  readonly columns: readonly (Column<Row> | false)[]
  readonly rows: readonly Row[]
  /** Rows keep their elements through updates, and with them focus and selected text. */
  readonly keyOf: (row: Row) => string | number
}

export function Table<Row>({ label, columns, rows, keyOf }: TableProps<Row>) {
  const shown = columns.filter((column) => column !== false)
  return (
    <table aria-label={label}>
      <thead>
        <tr>
          {shown.map(({ name, head, kind }) => (
            <th key={name} scope="col" class={kind}>
              {head}
              <span class={head !== undefined || kind === 'actions' ? 'unseen' : ''}>{name}</span>
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={keyOf(row)}>
            {shown.map(({ name, kind, cell }) => (
              <td key={name} class={kind} data-name={name}>
                {cell(row)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}

/** Zeros are quiet, so that the other numbers stand out. */
export function Count({
  value,
  link,
  tone = '',
}: {
  readonly value: number
  readonly link?: string | undefined
  readonly tone?: string
}) {
  if (value === 0) return <span class="zero">0</span>
  return link === undefined ? (
    <span class={`count ${tone}`}>{count(value)}</span>
  ) : (
    <a class={`count ${tone}`} href={link}>
      {count(value)}
    </a>
  )
}

export function Pages({
  page,
  path,
  query,
}: {
  readonly page: ListPage
  readonly path: readonly string[]
  readonly query: Query
}) {
  if (page.next === null && query.after === undefined) return null
  return (
    <p class="foot">
      {query.after !== undefined && <a href={linkTo(path, { ...query, after: undefined })}>First page</a>}
      {page.next !== null && <a href={linkTo(path, { ...query, after: page.next })}>Next page</a>}
    </p>
  )
}
