// Nodes hold equal stores at equal indexes.

import { type Event, eventsOf, type History } from '../history.ts'
import { type Checker, groupBy, neighbours, replacing, violation } from './checker.ts'

function pairsOf(history: History): readonly (readonly [Event<'store'>, Event<'store'>])[] {
  const atIndex = groupBy(eventsOf(history, 'store'), ({ index }) => index)
  return [...atIndex.values()].flatMap((stores) => [...neighbours(stores)]).filter(([a, b]) => a.node !== b.node)
}

export const stores: Checker = {
  name: 'stores',
  claim: 'Nodes hold equal stores at equal indexes',
  count: (history) => pairsOf(history).length,
  *check(history) {
    for (const [a, b] of pairsOf(history)) {
      const tables = Object.keys({ ...a.digests, ...b.digests }).filter((name) => a.digests[name] !== b.digests[name])
      if (tables.length > 0)
        yield violation(`${a.node} and ${b.node} differ at index ${a.index}, in the lines ${tables.join(', ')}`, a, b)
    }
  },
  damage: {
    what: 'one node has other keys',
    apply: (history) =>
      replacing(history, pairsOf(history).at(-1)?.[1], (store) => [{ ...store, digests: { ...store.digests, i: '' } }]),
  },
}
