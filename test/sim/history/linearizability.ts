// Checks whether one register explains what the clients of a key saw, if each operation takes effect at one moment
// between its call and its answer. Keys are checked separately, because linearizability is composable.
//
// In general, that takes a search of exponential length. But here each value is written only once, and only deletions
// look alike. So the order can be built without ever taking a choice back, and every history gets a verdict.

export interface Operation {
  readonly kind: 'write' | 'read'
  readonly key: string
  /** Written or read value. Null: the key does not exist. */
  readonly value: string | null
  /** Position in the order of all calls and answers. */
  readonly calledAt: number
  /** Infinity: the outcome is unknown, so the operation may take effect at any later time, or never. */
  readonly returnedAt: number
}

/**
 * Operations that take effect with no other one between them. A `value` is a write with all its reads, and has their
 * last call and their first answer. A `miss` is a read that found nothing.
 */
interface Step {
  readonly kind: 'value' | 'deletion' | 'miss'
  calledAt: number
  returnedAt: number
}

const never = Number.POSITIVE_INFINITY

/** Returns the first key whose history is not linearizable, or null. Each key begins without a value. */
export function findUnlinearizable(operations: readonly Operation[]): string | null {
  const byKey = new Map<string, Operation[]>()
  for (const operation of operations) {
    const ofKey = byKey.get(operation.key)
    if (ofKey === undefined) byKey.set(operation.key, [operation])
    else ofKey.push(operation)
  }
  for (const [key, ofKey] of byKey) {
    const steps = stepsOf(ofKey)
    if (steps === null || !hasOrder(steps)) return key
  }
  return null
}

/** Null when a read has returned a value that no client had begun to write. */
function stepsOf(operations: readonly Operation[]): Step[] | null {
  const steps: Step[] = []
  const writes = new Map<string, { readonly calledAt: number; readonly step: Step }>()
  for (const { kind, key, value, calledAt, returnedAt } of operations) {
    if (kind !== 'write') continue
    const step: Step = { kind: value === null ? 'deletion' : 'value', calledAt, returnedAt }
    steps.push(step)
    if (value === null) continue
    if (writes.has(value)) throw new Error(`Cannot check ${key}: ${value} is written twice. Write each value once.`)
    writes.set(value, { calledAt, step })
  }
  for (const { kind, value, calledAt, returnedAt } of operations) {
    if (kind !== 'read' || returnedAt === never) continue
    if (value === null) {
      steps.push({ kind: 'miss', calledAt, returnedAt })
      continue
    }
    const write = writes.get(value)
    if (write === undefined || returnedAt < write.calledAt) return null
    write.step.calledAt = Math.max(write.step.calledAt, calledAt)
    write.step.returnedAt = Math.min(write.step.returnedAt, returnedAt)
  }
  return steps
}

/**
 * A step may be next unless another remaining step was answered before its call. Of those steps, this takes:
 *
 * 1. A miss, while the register is empty. It changes nothing.
 * 2. Otherwise a value. Some write has to be next, and no other step needs this one later.
 * 3. Otherwise the deletion with the first answer. The other deletions can do the same, and can wait longer.
 */
function hasOrder(steps: readonly Step[]): boolean {
  // Each list ends with its earliest step, where a removal is cheap.
  const remaining = steps.toSorted((a, b) => b.returnedAt - a.returnedAt || 0)
  const byCall = steps.toSorted((a, b) => b.calledAt - a.calledAt)
  const ofKind = (kind: Step['kind']) => byCall.filter((step) => step.kind === kind)
  const lists = { value: ofKind('value'), deletion: ofKind('deletion'), miss: ofKind('miss') }
  const mayBeNext = (step: Step) =>
    step.calledAt <= (remaining.at(step === remaining.at(-1) ? -2 : -1)?.returnedAt ?? never)
  const next = (kind: Step['kind']) =>
    [lists[kind].at(-1), remaining.at(-1)].find((step) => step?.kind === kind && mayBeNext(step))
  let isEmpty = true
  while (remaining.length > 0) {
    const step: Step | undefined =
      (isEmpty ? next('miss') : undefined) ??
      next('value') ??
      remaining.findLast((each) => each.kind === 'deletion' && mayBeNext(each))
    if (step === undefined) return false
    for (const list of [remaining, lists[step.kind]]) list.splice(list.lastIndexOf(step), 1)
    isEmpty = step.kind !== 'value'
  }
  return true
}
