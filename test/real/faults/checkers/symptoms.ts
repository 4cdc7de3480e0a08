// When users had suffered for so long that the status must show a problem. This file knows only what clients and
// applications have recorded, and nothing of the faults. The times are those that docs/guarantees.md states.

import { type Event, eventsOf, type History, type Kind, type Operation, operationsOf } from '../history.ts'
import { usualTimeoutMs } from '../programs/settings.ts'
import { type Fact, groupBy, isOk } from './checker.ts'

export const reportedWithinMs = { calls: 20_000, command: 20_000, difference: 20_000, job: 75_000 } as const
/** A node may learn of the end of a fault before its clients do. So the last seconds of a symptom demand nothing. */
export const fadingMs = 5000
/** Calls keep failing when more than three quarters fail in each slice of this length. */
const sliceMs = 5000
const stepMs = 1000

export interface Symptom {
  readonly kind: keyof typeof reportedWithinMs
  readonly what: string
  /** Null when it is about the whole cluster. */
  readonly node: string | null
  readonly fact: Fact | undefined
  readonly fromMs: number
  readonly untilMs: number
}

const callKinds: Readonly<Record<string, readonly Kind[]>> = {
  commands: ['command', 'transfer'],
  reads: ['read'],
  writes: ['write', 'transaction', 'job', 'fence', 'order', 'message'],
}

export function symptomsOf(history: History): readonly Symptom[] {
  const endMs = history.events.at(-1)?.atMs ?? 0
  const removals = eventsOf(history, 'removing')
  return [...failingCalls(history), ...lateCommands(history), ...differences(history), ...lateJobs(history)]
    .map((symptom) => {
      const removal = removals.find(({ node, atMs }) => node === symptom.node && atMs > symptom.fromMs)
      return { ...symptom, untilMs: Math.min(symptom.untilMs, removal?.atMs ?? endMs) }
    })
    .filter(({ kind, fromMs, untilMs }) => untilMs - fromMs > reportedWithinMs[kind])
}

/** A call with a shortened timeout may have caused its own failure. */
export function hasSuffered({ error, timeoutMs }: Operation): boolean {
  return error !== null && timeoutMs >= usualTimeoutMs
}

function* failingCalls(history: History): Generator<Symptom> {
  for (const [words, kinds] of Object.entries(callKinds)) {
    const counted = operationsOf(history, ...kinds).filter(
      (call) => hasSuffered(call) || (isOk(call) && call.error === null),
    )
    for (const [node, calls] of groupBy(counted, (call) => call.node)) {
      const steps = groupBy(calls, ({ returnedMs }) => Math.floor((returnedMs ?? 0) / stepMs))
      const failed = new Set<Operation>()
      const lastStep = Math.max(...steps.keys())
      for (let step = Math.min(...steps.keys()); step <= lastStep + 1; step++) {
        const slice = Array.from({ length: sliceMs / stepMs }, (_, i) => steps.get(step + i) ?? []).flat()
        const failures = slice.filter(hasSuffered)
        if (failures.length > 0.75 * slice.length) for (const failure of failures) failed.add(failure)
        else if (failed.size > 0) {
          const [fact] = failed
          const untilMs = [...failed].at(-1)?.calledMs ?? 0
          yield {
            kind: 'calls',
            what: `The ${words} on ${node} keep failing`,
            node,
            fact,
            fromMs: fact?.returnedMs ?? 0,
            untilMs,
          }
          failed.clear()
        }
      }
    }
  }
}

function* lateCommands(history: History): Generator<Symptom> {
  const committed = operationsOf(history, 'command')
    .filter(isOk)
    .sort((a, b) => a.output.index - b.output.index)
  const arrivals = groupBy(eventsOf(history, 'applied', 'loaded', 'restored', 'heard'), ({ node }) => node)
  for (const [node, changes] of groupBy(eventsOf(history, 'joined', 'removing'), (change) => change.node)) {
    const own = arrivals.get(node) ?? []
    let next = 0
    for (const fact of committed) {
      const { index } = fact.output
      const fromMs = fact.returnedMs ?? 0
      if (changes.findLast(({ atMs }) => atMs <= fromMs)?.type !== 'joined') continue
      while ((own[next]?.index ?? index) < index) next++
      yield {
        kind: 'command',
        what: `Command ${index} does not reach ${node}`,
        node,
        fact,
        fromMs,
        untilMs: own[next]?.atMs ?? Infinity,
      }
    }
  }
}

/** The first wrong result of an instance, and the repair that followed it. */
export function deviationsOf(history: History) {
  const deviations: { readonly first: Event<'applied'>; last: Event<'applied'>; repair?: Event<'repaired'> }[] = []
  for (const event of eventsOf(history, 'applied', 'repaired')) {
    const open = deviations.find(({ first, repair }) => first.node === event.node && repair === undefined)
    if (event.type === 'repaired') {
      if (open !== undefined) open.repair = event
    } else if (event.isWrong && open !== undefined) open.last = event
    else if (event.isWrong) deviations.push({ first: event, last: event })
  }
  return deviations
}

function* differences(history: History): Generator<Symptom> {
  for (const { first: fact, last } of deviationsOf(history)) {
    const { node, atMs: fromMs } = fact
    yield {
      kind: 'difference',
      what: `The instance of ${node} gives other results`,
      node,
      fact,
      fromMs,
      untilMs: last.atMs,
    }
  }
}

/** A job that waits for the turn of its group is not late. */
function* lateJobs(history: History): Generator<Symptom> {
  const attempts = groupBy(eventsOf(history, 'attempt'), ({ data }) => data)
  for (const fact of operationsOf(history, 'job').filter(isOk)) {
    const untilMs = attempts.get(fact.id)?.[0]?.atMs ?? Infinity
    if (fact.input.group === null)
      yield {
        kind: 'job',
        what: `The job ${fact.id} does not start`,
        node: null,
        fact,
        fromMs: fact.returnedMs ?? 0,
        untilMs,
      }
  }
}
