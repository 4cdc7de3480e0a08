// Each job is finished exactly once, by its last attempt, and the jobs of a group run in order, one at a time. A token
// is the index at which an attempt began, and a receipt has the index of the finish.

import { eventsOf, operationsOf } from '../history.ts'
import { type Checker, groupBy, neighbours, outOfOrder, replacing, violation } from './checker.ts'

export const jobs: Checker = {
  name: 'jobs',
  claim: 'Each job is finished exactly once, and those of a group in order',
  count: (history) => operationsOf(history, 'job').length,
  *check(history) {
    // The receipts are read at the end.
    if (eventsOf(history, 'settled').length === 0) return
    const receipts = groupBy(eventsOf(history, 'receipt'), ({ data }) => data)
    const attempts = groupBy(eventsOf(history, 'attempt'), ({ data }) => data)
    const finished = []
    for (const operation of operationsOf(history, 'job')) {
      const runs = attempts.get(operation.id) ?? []
      const [receipt, second] = receipts.get(operation.id) ?? []
      receipts.delete(operation.id)
      if (operation.outcome === 'refused' && runs.length > 0)
        yield violation('A job ran although it was refused', operation, ...runs)
      if (receipt === undefined) {
        if (operation.outcome === 'ok' || runs.length > 0) yield violation('A job was lost', operation, ...runs)
        continue
      }
      if (second !== undefined || receipt.createdIndex !== receipt.modifiedIndex)
        yield violation('A job was finished twice', operation, receipt, second)
      const tokens = runs.map(({ token }) => token)
      if (Math.max(...tokens) !== receipt.token)
        yield violation('A job was not finished by its last attempt', operation, ...runs, receipt)
      const index = receipt.createdIndex
      finished.push({
        operation,
        receipt,
        first: runs[tokens.indexOf(Math.min(...tokens))],
        from: index,
        through: index,
      })
    }
    for (const unknown of receipts.values()) yield violation('A job was finished that was never added', ...unknown)
    for (const [group, members] of groupBy(finished, ({ operation }) => operation.input.group)) {
      if (group === null) continue
      for (const [a, b] of outOfOrder(members))
        yield violation(`A job of ${group} overtook an earlier one`, a.operation, b.operation, b.receipt, a.receipt)
      for (const [a, b] of neighbours(members.toSorted((a, b) => a.from - b.from))) {
        if (b.first !== undefined && b.first.token < a.from)
          yield violation(`A job of ${group} began before the one before it was finished`, a.receipt, b.first)
      }
    }
  },
  damage: {
    what: 'the receipt of a job is missing',
    apply: (history) => replacing(history, eventsOf(history, 'receipt').at(-1), () => []),
  },
}
