// Everything works again within a bound after the last fault, through every member.

import { eventsOf, type History, type Kind, receiverOf } from '../history.ts'
import { boundMs } from '../site/cluster.ts'
import { type Checker, isOk, violation } from './checker.ts'

const kinds: readonly Kind[] = ['read', 'write', 'transaction', 'command', 'job', 'fence', 'schedule', 'order']
const kindsOfBank: readonly Kind[] = ['transfer', 'audit']

/** For each thing that must work again, how long after the last fault it first did. Infinity: it has not. */
export function recoveriesOf(history: History): ReadonlyMap<string, number> {
  const [calm] = eventsOf(history, 'calm')
  const recoveries = new Map<string, number>()
  if (calm === undefined) return recoveries
  const note = (what: string, atMs: number | null | undefined) =>
    recoveries.set(what, (atMs ?? Number.POSITIVE_INFINITY) - calm.atMs)
  for (const node of calm.members) {
    const calls = history.operations.filter((call) => call.node === node && call.calledMs > calm.atMs).filter(isOk)
    for (const kind of receiverOf(history) === 'machine' ? [...kinds, ...kindsOfBank] : kinds)
      note(
        `${/^[ao]/.test(kind) ? 'an' : 'a'} ${kind} through ${node}`,
        calls.find((call) => call.kind === kind && call.error === null)?.returnedMs,
      )
    const events = history.events.filter((event) => event.node === node && event.atMs > calm.atMs)
    note(`readiness of ${node}`, events.find(({ type }) => type === 'ready')?.atMs)
    note(`a lock on ${node}`, events.find(({ type }) => type === 'held')?.atMs)
    note(`a worker on ${node}`, events.find(({ type }) => type === 'attempt')?.atMs)
    note(`a due time on ${node}`, events.find((event) => 'dueMs' in event && event.dueMs !== null)?.atMs)
  }
  return recoveries
}

export const recovery: Checker = {
  name: 'recovery',
  claim: `Everything works again within ${boundMs / 1000} s after the faults`,
  count: (history) => recoveriesOf(history).size,
  *check(history) {
    for (const stuck of eventsOf(history, 'stuck')) yield violation(stuck.what, stuck)
    const late = [...recoveriesOf(history)].filter(([, afterMs]) => afterMs > boundMs).map(([what]) => what)
    if (late.length > 0) yield violation(`Did not work again: ${late.join(', ')}`, ...eventsOf(history, 'calm'))
  },
  damage: {
    what: 'no write through one node succeeds after the faults',
    apply(history) {
      const [calm] = eventsOf(history, 'calm')
      if (calm === undefined) return null
      const operations = history.operations.filter(
        ({ kind, node, calledMs }) => kind !== 'write' || node !== calm.members[0] || calledMs < calm.atMs,
      )
      return { ...history, operations }
    },
  },
}
