// Keys and transactions are linearizable together. Every value is the id of its write, and every version is an index of
// the log. So the answers name an order, and it is enough to check that this order explains them and agrees with time.
// The checker of the simulator, which trusts no index, checks each key once more.

import { findUnlinearizable, type Operation as RegisterOperation } from '../../../sim/history/linearizability.ts'
import { type History, type Operation, operationsOf, type Version } from '../history.ts'
import {
  type Checker,
  endOf,
  groupBy,
  isOk,
  outOfOrder,
  type Placed,
  replacing,
  type Violation,
  violation,
} from './checker.ts'

type Write = Operation<'write' | 'transaction'>

/** A version of a key, and an operation that shows that it existed. */
interface Known extends Version {
  readonly witness: Operation
}

export const keys: Checker = {
  name: 'keys',
  claim: 'Keys and transactions are linearizable',
  count: (history) => operationsOf(history, 'read', 'write', 'transaction').length,
  *check(history) {
    const indexes = new Map<Write, number>()
    const found = [...placeWrites(history, indexes), ...checkOrder(history, indexes)]
    yield* found.length > 0 ? found : searchEachKey(history)
  },
  damage: {
    what: 'the last read of a key returns what its first read saw',
    apply(history) {
      const reads = operationsOf(history, 'read').filter(isOk)
      const ofOneKey = reads.filter(({ input }) => input.keys.length === 1)
      // A key may have had only one version in all its reads.
      for (const [first, ...later] of groupBy(ofOneKey, ({ input }) => String(input.keys)).values()) {
        const last = later.at(-1)
        if (first !== undefined && last !== undefined && first.output.seen[0]?.version !== last.output.seen[0]?.version)
          return replacing(history, last, (read) => [{ ...read, output: first.output }])
      }
      return null
    },
  },
}

/** Finds the index of each write that took effect: in its answer, or in a read that saw its value. */
function* placeWrites(history: History, indexes: Map<Write, number>): Generator<Violation> {
  const writes = new Map(operationsOf(history, 'write', 'transaction').map((write) => [write.id, write]))
  for (const write of writes.values()) if (isOk(write) && !write.output.failed) indexes.set(write, write.output.index)
  for (const read of operationsOf(history, 'read').filter(isOk)) {
    for (const { key, version, value } of read.output.seen) {
      if (value === null && version === 0) continue
      const write = writes.get(value ?? '')
      if (write === undefined || !write.input.set.includes(key))
        yield violation(`A read of ${key} saw a value that no write has set`, read)
      else if (write.outcome !== 'unknown' && !indexes.has(write))
        yield violation(`A read of ${key} saw a write that was answered as having no effect`, write, read)
      else if ((indexes.get(write) ?? version) !== version)
        yield violation(`One write has the versions ${indexes.get(write)} and ${version} of ${key}`, write, read)
      else indexes.set(write, version)
    }
  }
}

function* checkOrder(history: History, indexes: ReadonlyMap<Write, number>): Generator<Violation> {
  const writes = operationsOf(history, 'write', 'transaction')
  const known = new Map<string, Known>()
  for (const [witness, version] of indexes) {
    for (const key of witness.input.set) {
      const other = known.get(`${key}@${version}`)
      if (other !== undefined) yield violation(`Two writes have version ${version} of ${key}`, other.witness, witness)
      known.set(`${key}@${version}`, { key, version, witness })
    }
  }
  const unplaced = writes.filter((write) => write.outcome === 'unknown' && !indexes.has(write))
  for (const witness of writes.filter(isOk)) {
    const { failed } = witness.output
    if (failed === null || failed.version === 0 || known.has(`${failed.key}@${failed.version}`)) continue
    known.set(`${failed.key}@${failed.version}`, { ...failed, witness })
    if (!unplaced.some(({ input, calledMs }) => input.set.includes(failed.key) && calledMs < endOf(witness)))
      yield violation(`A condition failed at a version of ${failed.key} that no write explains`, witness)
  }
  const versions = groupBy(
    [...known.values()].sort((a, b) => a.version - b.version),
    ({ key }) => key,
  )
  /** The first write that has replaced one of these versions. */
  const replacerOf = (seen: readonly Version[]): Known | undefined =>
    seen
      .flatMap(({ key, version }) => versions.get(key)?.find((later) => later.version > version) ?? [])
      .sort((a, b) => a.version - b.version)[0]

  const placed: (Placed & { readonly replacer?: Known | undefined })[] = []
  for (const [operation, index] of indexes) {
    // Whatever returned before the call has an earlier position.
    placed.push({ operation, from: index, through: index - 1 })
    const replacer = replacerOf(operation.input.if)
    if (replacer !== undefined && replacer.version < index)
      yield violation(`A write succeeded although ${replacer.key} had changed`, replacer.witness, operation)
  }
  for (const operation of writes.filter(isOk)) {
    const { index, failed } = operation.output
    if (failed === null) continue
    placed.push({ operation, from: index, through: index - 1 })
    const replacer = replacerOf([failed])
    const isMet = operation.input.if.some(({ key, version }) => key === failed.key && version === failed.version)
    if (isMet || failed.version > index || (replacer !== undefined && replacer.version < index))
      yield violation(`A condition on ${failed.key} failed for a wrong reason`, replacer?.witness, operation)
  }
  for (const operation of operationsOf(history, 'read').filter(isOk)) {
    const from = Math.max(...operation.output.seen.map(({ version }) => version))
    const replacer = replacerOf(operation.output.seen)
    const through = (replacer?.version ?? Number.POSITIVE_INFINITY) - 1
    if (through < from) yield violation('A read saw its keys at different times', replacer?.witness, operation)
    else placed.push({ operation, from, through, replacer })
  }
  for (const [{ operation: earlier, from }, { operation: later, replacer }] of outOfOrder(placed)) {
    const what =
      replacer === undefined
        ? `A write is not after index ${from}, which was answered before its call`
        : `A read missed version ${replacer.version} of ${replacer.key}, although index ${from} was answered before its call`
    yield violation(what, replacer?.witness, earlier, later)
  }
}

function* searchEachKey(history: History): Generator<Violation> {
  const steps = operationsOf(history, 'read', 'write', 'transaction').flatMap((operation): RegisterOperation[] => {
    const times = { calledAt: operation.calledMs, returnedAt: endOf(operation) }
    if (operation.kind === 'read')
      return isOk(operation)
        ? operation.output.seen.map(({ key, value }) => ({ kind: 'read', key, value, ...times }))
        : []
    if (operation.outcome === 'refused' || (isOk(operation) && operation.output.failed !== null)) return []
    return operation.input.set.map((key) => ({ kind: 'write', key, value: operation.id, ...times }))
  })
  const key = findUnlinearizable(steps)
  if (key !== null) yield violation(`The operations on ${key} are not linearizable`)
}
