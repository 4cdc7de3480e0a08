// No two processes believe at the same time that they hold a lock. A paused process believes nothing, and only its
// fencing token stops it when it continues: see tokens.ts.

import { type Event, eventsOf, type History } from '../history.ts'
import { type Checker, groupBy, replacing, violation } from './checker.ts'

/** A process that continues needs a moment to read what has arrived meanwhile. */
const wakingMs = 1000

interface Belief {
  readonly held: Event<'held'>
  readonly end: Event<'let-go' | 'signal'> | undefined
  readonly fromMs: number
  readonly untilMs: number
}

export const locks: Checker = {
  name: 'locks',
  claim: 'A lock has one valid holder at a time',
  count: (history) => eventsOf(history, 'held').length,
  *check(history) {
    for (const [lock, beliefs] of groupBy(beliefsOf(history), ({ held }) => held.lock)) {
      let longest: Belief | undefined
      for (const belief of beliefs.sort((a, b) => a.fromMs - b.fromMs)) {
        if (longest !== undefined && belief.fromMs < longest.untilMs) {
          const ms = Math.ceil(Math.min(longest.untilMs, belief.untilMs) - belief.fromMs)
          const what = `${longest.held.node} and ${belief.held.node} both held the lock ${lock} for ${ms} ms`
          yield violation(what, longest.held, belief.held, longest.end, belief.end)
        }
        if (longest === undefined || belief.untilMs > longest.untilMs) longest = belief
      }
    }
  },
  damage: {
    what: 'a second process holds a lock for one millisecond',
    apply(history) {
      const belief = beliefsOf(history).findLast(({ fromMs, untilMs }) => untilMs - fromMs > 2)
      if (belief === undefined) return null
      const other = { ...belief.held, pid: 0, atMs: belief.fromMs + 1 }
      return replacing<Event>(history, belief.held, (held) => [
        held,
        other,
        { ...other, type: 'let-go', atMs: other.atMs + 1 },
      ])
    },
  },
}

function beliefsOf(history: History): readonly Belief[] {
  const signals = groupBy(eventsOf(history, 'signal'), ({ pid }) => pid)
  const ends = groupBy(eventsOf(history, 'let-go'), ({ pid, lock, token }) => `${pid} ${lock} ${token}`)
  return eventsOf(history, 'held').flatMap((held) => {
    const own = signals.get(held.pid) ?? []
    const end =
      ends.get(`${held.pid} ${held.lock} ${held.token}`)?.find(({ atMs }) => atMs >= held.atMs) ??
      own.find(({ signal }) => signal === 'SIGKILL' || signal === 'SIGTERM')
    const endMs = end?.atMs ?? Number.POSITIVE_INFINITY
    const beliefs: Belief[] = []
    let fromMs = held.atMs
    for (const [i, { signal, atMs }] of own.entries()) {
      if (signal !== 'SIGSTOP') continue
      const continuedMs = own.slice(i).find((later) => later.signal === 'SIGCONT')?.atMs ?? Number.POSITIVE_INFINITY
      beliefs.push({ held, end, fromMs, untilMs: Math.min(atMs, endMs) })
      fromMs = Math.max(fromMs, continuedMs + wakingMs)
    }
    return [...beliefs, { held, end, fromMs, untilMs: endMs }].filter(({ fromMs, untilMs }) => fromMs < untilMs)
  })
}
