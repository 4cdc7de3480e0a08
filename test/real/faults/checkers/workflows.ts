// Each step and each child of a workflow takes effect once, and the workflow ends with their saved results. The sender
// of a message learns the truth about it.

import { isDeepStrictEqual } from 'node:util'
import { type Event, eventsOf, type Operation, type OrderEnd, operationsOf } from '../history.ts'
import { partsPerOrder } from '../programs/settings.ts'
import { type Checker, groupBy, isOk, type Violation, violation } from './checker.ts'
import { doubling, Effects } from './effects.ts'

export const workflows: Checker = {
  name: 'workflows',
  claim: 'Each step, child and message of a workflow counts exactly once',
  count: (history) => operationsOf(history, 'order').length,
  *check(history) {
    if (eventsOf(history, 'settled').length === 0) return
    const effects = new Effects(history)
    const messages = groupBy(operationsOf(history, 'message'), ({ input }) => input.order)
    for (const call of operationsOf(history, 'order')) {
      const { order } = call.input
      const partNames = Array.from({ length: partsPerOrder }, (_, position) => `part-${position}`)
      const names = ['end', 'step', ...partNames].map((name) => `${order}/${name}`)
      const [end, step, ...parts] = names.map((name) => effects.get(name))
      if (call.outcome !== 'ok' && (step ?? end) === undefined) continue
      if (call.outcome === 'refused') yield violation('A workflow ran although it was refused', call, step)
      for (const name of names) yield* effects.expectOnce(name, call)
      if (end === undefined) continue
      const seen = end.value as OrderEnd
      if (seen.ticket !== step?.value) yield violation('A workflow saw another result than its step saved', step, end)
      if (
        !isDeepStrictEqual(
          seen.parts,
          parts.map((part) => part?.value),
        )
      )
        yield violation('A workflow saw other results than its children gave', ...parts, end)
      yield* checkMessages(messages.get(order) ?? [], end)
    }
  },
  damage: { what: 'a step takes effect twice', apply: (history) => doubling(history, /\/step$/) },
}

function* checkMessages(sent: readonly Operation<'message'>[], end: Event<'effect'>): Generator<Violation> {
  const { payment } = end.value as OrderEnd
  if (payment !== null && !sent.some(({ id, outcome }) => id === payment && outcome !== 'refused'))
    yield violation('A workflow got a message that was refused or never sent', ...sent, end)
  for (const message of sent.filter(isOk)) {
    const truth = payment === null ? 'late' : payment === message.id ? 'accepted' : 'duplicate'
    if (message.output.status !== truth)
      yield violation(`A message was called ${message.output.status}, but it was ${truth}`, message, end)
  }
}
