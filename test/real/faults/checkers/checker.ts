// A checker is a pure function of the history. Each one also knows how to damage a history, and every run shows with
// its own history that the checker then objects.

import type { Event, History, Operation } from '../history.ts'

export type Fact = Operation | Event

export interface Violation {
  readonly what: string
  /** The operations and events that contradict each other. */
  readonly facts: readonly Fact[]
}

export interface Checker {
  readonly name: string
  readonly claim: string
  /** Whether the run has the receiver or the actions that the claim is about. Default: every run has. */
  appliesTo?(history: History): boolean
  /** How many facts of the history the claim is about. */
  count(history: History): number
  check(history: History): Iterable<Violation>
  readonly damage: {
    readonly what: string
    /** Null when the history has nothing of this kind. */
    apply(history: History): History | null
  }
}

export function violation(what: string, ...facts: readonly (Fact | null | undefined)[]): Violation {
  return { what, facts: [...new Set(facts)].filter((fact) => fact !== null && fact !== undefined) }
}

export function timeOf(fact: Fact): number {
  return 'atMs' in fact ? fact.atMs : fact.calledMs
}

export function isOk<Given extends Operation>(operation: Given): operation is Extract<Given, { outcome: 'ok' }> {
  return operation.outcome === 'ok'
}

/** An operation with an unknown outcome may still take effect after its client has given up. */
export function endOf({ outcome, returnedMs }: Operation): number {
  return outcome === 'unknown' || returnedMs === null ? Number.POSITIVE_INFINITY : returnedMs
}

export function groupBy<Key, Item>(items: Iterable<Item>, keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>()
  for (const item of items) {
    const group = groups.get(keyOf(item))
    if (group === undefined) groups.set(keyOf(item), [item])
    else group.push(item)
  }
  return groups
}

export function* neighbours<Item>(items: readonly Item[]): Generator<readonly [Item, Item], void, undefined> {
  for (let i = 1; i < items.length; i++) yield [items[i - 1] as Item, items[i] as Item]
}

/** The history in which `change` has replaced one fact by any number of others. Null without that fact. */
export function replacing<Old extends Fact>(
  { operations, events }: History,
  old: Old | undefined,
  change: (old: Old) => readonly Old[],
): History | null {
  if (old === undefined) return null
  const replaced = <Each extends Fact>(facts: readonly Each[]) =>
    facts
      .flatMap((fact) => ((fact as Fact) === old ? (change(old) as readonly Fact[] as Each[]) : [fact]))
      .sort((a, b) => timeOf(a) - timeOf(b))
  return { operations: replaced(operations), events: replaced(events) }
}

/** An operation that happened at a position of the log from `from` through `through`. */
export interface Placed {
  readonly operation: Operation
  readonly from: number
  readonly through: number
}

/**
 * Pairs whose order in the log contradicts their order in time: the first had returned before the second was called.
 */
export function* outOfOrder<Each extends Placed>(
  placed: readonly Each[],
): Generator<readonly [earlier: Each, later: Each], void, undefined> {
  const moments = placed
    .flatMap((each) => [
      { each, atMs: each.operation.calledMs, isCall: true },
      { each, atMs: endOf(each.operation), isCall: false },
    ])
    .filter(({ atMs }) => Number.isFinite(atMs))
    .sort((a, b) => a.atMs - b.atMs || Number(b.isCall) - Number(a.isCall))
  let latest: Each | undefined
  for (const { each, isCall } of moments) {
    if (isCall && latest !== undefined && latest.from > each.through) yield [latest, each]
    if (!isCall && (latest === undefined || each.from > latest.from)) latest = each
  }
}
