// Every application gets each command once, and all get them in the same order. An application counts its commands, so
// one that is lost, doubled or moved gives the same count to different commands, also after a restore.

import { type Event, eventsOf, type History, operationsOf } from '../history.ts'
import { type Checker, groupBy, isOk, neighbours, outOfOrder, replacing, type Violation, violation } from './checker.ts'
import { heardOf, unheardOf } from './listeners.ts'

type Sequence = readonly Event<'applied' | 'heard'>[]

/** Each command once, in the order of the log. A run has either applications or listeners. */
export function sequenceOf(history: History): Sequence {
  return [...appliedOf(history), ...heardOf(history)]
}

/** Those of the members whose application or listener lacks the last command. */
export function laggardsOf(history: History, members: readonly string[]): readonly string[] {
  const lastIndex = sequenceOf(history).at(-1)?.index ?? 0
  const positions = eventsOf(history, 'applied', 'loaded', 'restored', 'heard')
  return members.filter((id) => (positions.findLast(({ node }) => node === id)?.index ?? 0) < lastIndex)
}

/** The first record of each count, in the order of the counts. */
function appliedOf(history: History): readonly Event<'applied'>[] {
  return [...groupBy(eventsOf(history, 'applied'), ({ count }) => count).values()]
    .flatMap((same) => same.slice(0, 1))
    .sort((a, b) => a.count - b.count)
}

export const commands: Checker = {
  name: 'commands',
  claim: 'Every application gets each command exactly once, in the same order',
  count: (history) => eventsOf(history, 'applied', 'heard').length,
  *check(history) {
    const sequence = sequenceOf(history)
    yield* checkApplications(history, sequence)
    yield* checkAnswers(history, sequence)
  },
  damage: {
    what: 'one application applies its last command twice, or one listener hears a command that was never sent',
    apply: (history) =>
      replacing(history, eventsOf(history, 'applied').at(-1), (last) => [last, { ...last, count: last.count + 1 }]) ??
      replacing(history, heardOf(history).at(-1), (last) => [{ ...last, command: 'invented', dueMs: null }]),
  },
}

function* checkApplications(history: History, sequence: Sequence): Generator<Violation> {
  const byCount = new Map(appliedOf(history).map((applied) => [applied.count, applied]))
  const states = eventsOf(history, 'applied', 'loaded')
  for (const state of states) {
    const first = byCount.get(state.count)
    const isSame =
      state.index === (first?.index ?? 0) &&
      (state.type === 'loaded' || (state.command === first?.command && state.timestampMs === first.timestampMs))
    if (!isSame) yield violation(`Applications differ in command number ${state.count}`, first, state)
    else if (state.type === 'applied' && state.version !== first?.version)
      yield violation('A command ran under two versions', first, state)
  }
  for (const [before, after] of neighbours(sequence)) {
    if (after.index <= before.index) yield violation('An application got an index again', before, after)
    if (after.timestampMs < before.timestampMs) yield violation('A timestamp went back', before, after)
  }
  for (const node of laggardsOf(history, eventsOf(history, 'settled')[0]?.members ?? []))
    yield violation(`The application of ${node} lacks commands at the end`, sequence.at(-1))
}

function* checkAnswers(history: History, sequence: Sequence): Generator<Violation> {
  const proposed = sequence.filter(({ dueMs }) => dueMs === null)
  const effects = groupBy(proposed, ({ command }) => command)
  const calls = groupBy(operationsOf(history, 'command'), ({ input }) => input.command)
  for (const [command, applied] of effects) {
    const own = calls.get(command) ?? []
    if (applied.length > 1) yield violation(`The command ${command} took effect twice`, ...own, ...applied)
    if (own.every(({ outcome }) => outcome === 'refused'))
      yield violation(`The command ${command} took effect, but was refused or never sent`, ...own, ...applied)
  }
  const isSettled = eventsOf(history, 'settled').length > 0
  const unheard = unheardOf(history)
  const placed = []
  for (const [command, own] of calls) {
    const [applied] = effects.get(command) ?? []
    const answered = own.filter(isOk)
    for (const call of answered) {
      const { index, count } = call.output
      if (unheard.some(({ from, through }) => from <= index && index <= through)) continue
      const result = applied?.type === 'applied' ? applied.count : null
      const isDue = isSettled || index <= (sequence.at(-1)?.index ?? 0)
      if (applied === undefined ? isDue : index !== applied.index || (count ?? result) !== result)
        yield violation(`The command ${command} was not applied as its answer says`, call, applied)
    }
    // With its repeats, a command lasts from its first call to its first answer.
    const [first] = own
    if (applied === undefined || first === undefined) continue
    const operation = { ...(answered[0] ?? { ...first, outcome: 'unknown' as const }), calledMs: first.calledMs }
    placed.push({ operation, from: applied.index, through: applied.index - 1 })
  }
  for (const [earlier, later] of outOfOrder(placed))
    yield violation('A command overtook one that was answered before its call', earlier.operation, later.operation)
}
