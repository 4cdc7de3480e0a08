// A barrier includes every write that was answered before its call. The claim is shown only by a run in which barriers
// have shared a request, and so have commands with their own key or trace.

import { type History, operationsOf } from '../history.ts'
import { type Checker, groupBy, isOk, outOfOrder, replacing, violation } from './checker.ts'

/** The calls that have got their answer from the same request as another one. */
export function sharingOf(history: History, kind: 'barrier' | 'command') {
  const calls = operationsOf(history, kind).filter(isOk)
  return [...groupBy(calls, ({ output }) => output.request)].flatMap(([request, same]) =>
    request !== undefined && same.length > 1 ? same : [],
  )
}

export const barriers: Checker = {
  name: 'barriers',
  claim: 'A barrier includes every earlier write, also when it shares a request',
  count: (history) => operationsOf(history, 'barrier').filter(isOk).length,
  *check(history) {
    const placed = operationsOf(history, 'barrier', 'command', 'write', 'transaction')
      .filter(isOk)
      .map((operation) =>
        operation.kind === 'barrier'
          ? { operation, from: 0, through: operation.output.index }
          : { operation, from: operation.output.index, through: Infinity },
      )
    for (const [write, barrier] of outOfOrder(placed))
      yield violation(`A barrier missed the write at index ${write.from}`, write.operation, barrier.operation)
  },
  damage: {
    what: 'the last barrier that shared a request answers with index 0',
    apply(history) {
      if (sharingOf(history, 'command').length === 0) return null
      return replacing(history, sharingOf(history, 'barrier').at(-1), (last) => [
        { ...last, output: { ...last.output, index: 0 } } as typeof last,
      ])
    },
  },
}
