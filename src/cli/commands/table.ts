// A listing of any length: a table for people, and one line per item with --json.

import type { Printed } from '../sidecar-call.ts'
import { columns, oneLine } from '../terminal.ts'

/** Rows that are aligned together. A million jobs must not wait in memory for the widest cell. */
const rowsPerPart = 200

/**
 * `cells` has a function for each heading. `empty` replaces a table without rows. The column `optional` appears only
 * when it has a value, so that scripts that count columns keep working.
 */
export async function* table<Item>(
  items: AsyncIterable<Item> | Iterable<Item>,
  empty: string,
  cells: Readonly<Record<string, (item: Item) => string | number | null>>,
  optional?: string,
): AsyncGenerator<Printed> {
  let rows: string[][] = []
  const headings = Object.keys(cells)
  const part = () => {
    const unused = headings.findIndex((heading, at) => heading === optional && rows.every((row) => row[at] === '-'))
    return { text: columns([headings, ...rows].map((row) => row.filter((_, at) => at !== unused))).join('\n') }
  }
  for await (const item of items) {
    if (rows.length === rowsPerPart) {
      yield part()
      rows = []
    }
    rows.push(Object.values(cells).map((cell) => oneLine(String(cell(item) ?? '-'))))
    yield { json: item }
  }
  yield rows.length === 0 ? { text: empty } : part()
}

/** One line for each field that has a value. */
export function fieldLines(fields: Readonly<Record<string, string | number | null>>): string[] {
  return columns(
    Object.entries(fields).flatMap(([name, value]) => (value === null ? [] : [[name, oneLine(`${value}`)]])),
  )
}
