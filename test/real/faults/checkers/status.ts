// The status tells the truth. While users suffer, every node that answers shows a problem that fits their symptom.
// A minute after the last fault and symptom, the status is clean. A run without faults has no warning at all.

import type { ProblemName } from '../../../../src/server/node/shared/problem.ts'
import { type Event, eventsOf, type History } from '../history.ts'
import { type Checker, replacing, type Violation, violation } from './checker.ts'
import { fadingMs, hasSuffered, reportedWithinMs, type Symptom, symptomsOf } from './symptoms.ts'

const cleanWithinMs = 60_000

const ofNodes: readonly ProblemName[] = [
  'not-a-member',
  'no-leader',
  'no-quorum',
  'disk-full',
  'disk-stalled',
  'store-loading',
  'catching-up',
  'calls-failing',
  'member-unreachable',
  'member-refused',
  'member-behind',
  'member-lost',
]
const ofReceivers: readonly ProblemName[] = [
  'instance-set-aside',
  'replay-differs',
  'application-outdated',
  'command-rejected',
  'application-blocked',
  'application-hung',
  'application-behind',
  'listener-failing',
  'listener-behind',
]

/** Any other problem may stand for days, and would hide that the status misses the symptom. */
const fitting: Readonly<Record<Symptom['kind'], readonly ProblemName[]>> = {
  calls: [...ofNodes, ...ofReceivers],
  command: [...ofNodes, ...ofReceivers],
  difference: ['instance-set-aside', 'replay-differs', 'instances-differ', 'results-differ', 'repair-pending'],
  job: [...ofNodes, 'queue-without-workers', 'queue-paused', 'queue-behind'],
}

const mayStay: readonly ProblemName[] = [
  // These tell of a past loss, for an hour or a day.
  'schedule-skipped',
  'listener-missed',
  // Some jobs fail on purpose until the end.
  'jobs-failing',
  'group-blocked',
  // The disks are really slow when other programs keep the host busy.
  'disk-slow',
]

export function mustEnd(problem: string): boolean {
  return !mayStay.includes(problem as ProblemName)
}

/** Each answer of a node that had to show a problem, once for each kind of symptom. */
export function demandsOf(history: History): readonly { readonly look: Event<'status'>; readonly symptom: Symptom }[] {
  const symptoms = symptomsOf(history)
  return eventsOf(history, 'status').flatMap((look) =>
    Object.entries(reportedWithinMs).flatMap(([kind, withinMs]) => {
      const symptom = symptoms.find(
        (each) => each.kind === kind && each.fromMs + withinMs <= look.askedMs && look.atMs + fadingMs <= each.untilMs,
      )
      return symptom === undefined ? [] : [{ look, symptom }]
    }),
  )
}

export const status: Checker = {
  name: 'status',
  claim: 'The status shows a problem while users suffer, and is clean afterwards',
  count: (history) => eventsOf(history, 'status').length,
  *check(history) {
    for (const { look, symptom } of demandsOf(history)) {
      if (fitting[symptom.kind].some((name) => look.problems.includes(name))) continue
      const shown = look.problems.length === 0 ? 'says that all is well' : `shows only ${look.problems.join(', ')}`
      yield violation(`${symptom.what}, but ${look.node} ${shown}`, symptom.fact, look)
    }
    yield* eventsOf(history, 'fault').length === 0 ? falseAlarms(history) : leftovers(history)
  },
  damage: {
    what: 'a node hides a problem, or shows one long after the end',
    apply(history) {
      const hidden = replacing(history, demandsOf(history)[0]?.look, (look) => [{ ...look, problems: [] }])
      const atMs = (history.events.at(-1)?.atMs ?? 0) + 2 * cleanWithinMs
      const late = { atMs, askedMs: atMs, problems: ['calls-failing'] }
      return hidden ?? replacing(history, eventsOf(history, 'status').at(-1), (look) => [{ ...look, ...late }])
    },
  },
}

function* falseAlarms(history: History): Generator<Violation> {
  const startedMs = eventsOf(history, 'started')[0]?.atMs ?? Infinity
  for (const look of eventsOf(history, 'status')) {
    if (look.askedMs > startedMs && look.problems.length > 0)
      yield violation(`${look.node} shows ${look.problems.join(', ')} in a run without faults`, look)
  }
}

function* leftovers(history: History): Generator<Violation> {
  const healed = new Map(eventsOf(history, 'healed').map(({ number, atMs }) => [number, atMs]))
  const troubles = [
    { fromMs: -Infinity, untilMs: eventsOf(history, 'started')[0]?.atMs ?? 0 },
    ...eventsOf(history, 'fault').map(({ number, atMs }) => ({
      fromMs: atMs,
      untilMs: healed.get(number) ?? Infinity,
    })),
    ...history.operations.filter(hasSuffered).map((call) => ({ fromMs: call.calledMs, untilMs: call.returnedMs ?? 0 })),
    ...symptomsOf(history),
  ]
  for (const look of eventsOf(history, 'status')) {
    const left = look.problems.filter(mustEnd)
    if (
      left.length > 0 &&
      !troubles.some(({ fromMs, untilMs }) => fromMs <= look.atMs && look.askedMs <= untilMs + cleanWithinMs)
    )
      yield violation(`${look.node} still shows ${left.join(', ')} a minute after the last symptom`, look)
  }
}
