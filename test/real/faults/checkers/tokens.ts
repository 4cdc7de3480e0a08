// Fencing tokens grow: those of the holders of a lock, those of the attempts of a job, and the terms of leaders. The
// token of a lock is the index at which its holder got it, so a write under it must come before the next token.

import { eventsOf, operationsOf } from '../history.ts'
import { type Checker, groupBy, isOk, neighbours, replacing, violation } from './checker.ts'

export const tokens: Checker = {
  name: 'tokens',
  claim: 'Tokens grow, and an old one changes nothing',
  count: (history) => eventsOf(history, 'held', 'attempt').length + operationsOf(history, 'fence').length,
  *check(history) {
    const holders = groupBy(eventsOf(history, 'held'), ({ lock }) => lock)
    for (const [lock, ofLock] of holders) {
      for (const [before, after] of neighbours(ofLock))
        if (after.token <= before.token) yield violation(`The token of the lock ${lock} did not grow`, before, after)
    }
    for (const fence of operationsOf(history, 'fence').filter(isOk)) {
      const next = holders.get(fence.input.lock)?.find(({ token }) => token > fence.input.token)
      if (fence.output.succeeded && next !== undefined && next.token < fence.output.index)
        yield violation(`A write succeeded with an old token of the lock ${next.lock}`, next, fence)
    }
    for (const attempts of groupBy(eventsOf(history, 'attempt'), ({ job }) => job).values()) {
      // A paused worker may begin its attempt after a later one, so the order of time says nothing.
      for (const [before, after] of neighbours(attempts.toSorted((a, b) => a.token - b.token))) {
        if (after.token === before.token || after.attempt < before.attempt)
          yield violation('The token of a job did not grow with its attempts', before, after)
      }
    }
    for (const [term, leaders] of groupBy(eventsOf(history, 'leads'), ({ term }) => term)) {
      const other = leaders.find(({ node }) => node !== leaders[0]?.node)
      if (other !== undefined) yield violation(`Two nodes led in term ${term}`, leaders[0], other)
    }
  },
  damage: {
    what: 'a holder gets the token of the holder before it',
    apply(history) {
      // A lock may have had only one holder in the whole run.
      const holders = [...groupBy(eventsOf(history, 'held'), ({ lock }) => lock).values()]
      const [before, last] = holders.find((ofLock) => ofLock.length > 1)?.slice(-2) ?? []
      return replacing(history, last, (held) => [{ ...held, token: before?.token ?? 0 }])
    },
  },
}
