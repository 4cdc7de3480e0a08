// The bank of a state machine keeps its money, and no read is stale. Each accepted transfer is paid once, not before
// its timer, and its notice leaves the outbox once.

import { isDeepStrictEqual } from 'node:util'
import { eventsOf, type History, type Notice, operationsOf, receiverOf } from '../history.ts'
import { openingBalances } from '../programs/settings.ts'
import { type Checker, isOk, outOfOrder, type Placed, type Violation, violation } from './checker.ts'
import { doubling, Effects } from './effects.ts'

function sumOf(amounts: readonly number[]): number {
  return amounts.reduce((sum, cents) => sum + cents, 0)
}

/** The audit that has seen the most transfers, with all of them paid. */
export function finalAuditOf(history: History) {
  return operationsOf(history, 'audit')
    .filter(isOk)
    .sort((a, b) => b.output.transfers - a.output.transfers || a.output.heldCents - b.output.heldCents)[0]
}

export const bank: Checker = {
  name: 'bank',
  claim: 'A state machine keeps its sum, and runs each call, timer and job once',
  appliesTo: (history) => receiverOf(history) === 'machine',
  count: (history) => operationsOf(history, 'transfer', 'audit').length,
  *check(history) {
    const placed: Placed[] = []
    for (const operation of operationsOf(history, 'audit').filter(isOk)) {
      const { balances, heldCents, transfers, fee, version } = operation.output
      if (sumOf(balances) + heldCents !== sumOf(openingBalances)) yield violation('The sum has changed', operation)
      if (balances.some((cents) => cents < 0)) yield violation('A wallet is overdrawn', operation)
      if (fee !== version - 1) yield violation('An upgrade did not run exactly once', operation)
      placed.push({ operation, from: transfers, through: transfers })
    }
    for (const operation of operationsOf(history, 'transfer').filter(isOk)) {
      const { number } = operation.output
      if (number !== null) placed.push({ operation, from: number, through: number - 1 })
    }
    for (const [earlier, later] of outOfOrder(placed))
      yield violation(`A call missed transfer number ${earlier.from}`, earlier.operation, later.operation)
    if (eventsOf(history, 'settled').length > 0) yield* checkPayments(history)
  },
  damage: { what: 'the outbox adds a job twice', apply: (history) => doubling(history, /^notice\//) },
}

function* checkPayments(history: History): Generator<Violation> {
  const effects = new Effects(history)
  const bookings: (readonly [wallet: number, cents: number])[] = [...openingBalances.entries()]
  for (const call of operationsOf(history, 'transfer')) {
    const notice = effects.get(`notice/${call.id}`)
    const isAccepted = isOk(call) ? call.output.number !== null : call.outcome === 'unknown' && notice !== undefined
    if (isAccepted) yield* effects.expectOnce(`notice/${call.id}`, call)
    if (notice === undefined) continue
    const { fee, lateMs } = notice.value as Notice
    const { from, to, cents } = call.input
    if (!isAccepted) yield violation('A transfer was paid although it was refused', call, notice)
    if (lateMs < 0) yield violation('A timer ran early', call, notice)
    if (isOk(call) && call.output.fee !== fee) yield violation('The fee of a transfer has changed', call, notice)
    bookings.push([from, -cents - fee], [to, cents], [0, fee])
  }
  const expected = openingBalances.map((_, own) =>
    sumOf(bookings.map(([wallet, cents]) => (wallet === own ? cents : 0))),
  )
  const last = finalAuditOf(history)
  if (!isDeepStrictEqual(last?.output.balances, expected))
    yield violation(`The transfers should have left the balances ${expected.join(', ')}`, last)
}
