// JSON of a list that has no pages. It is made in pieces, so that no turn grows with the list.

import { setImmediate as nextTurn } from 'node:timers/promises'

const itemsPerPiece = 200

export function* listPieces(items: readonly unknown[]): Generator<string, void, undefined> {
  yield '['
  for (let at = 0; at < items.length; at += itemsPerPiece)
    yield (at === 0 ? '' : ',') + JSON.stringify(items.slice(at, at + itemsPerPiece)).slice(1, -1)
  yield ']'
}

/** Returns the JSON of the items as `show` shows them, and takes a turn of the event loop for each piece. */
export async function listJson<Item>(items: readonly Item[], show: (item: Item) => unknown): Promise<string> {
  const pieces: string[] = []
  for (let at = 0; at < items.length; at += itemsPerPiece) {
    if (at > 0) await nextTurn()
    pieces.push(JSON.stringify(items.slice(at, at + itemsPerPiece).map(show)).slice(1, -1))
  }
  return `[${pieces.join()}]`
}
