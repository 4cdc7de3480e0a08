// A small bank as a state machine. The sum of its wallets and holds never changes. A transfer is paid at once, or held
// until a timer pays it. Each payment adds a notice through the outbox, and each new version raises the fee by a cent.
// Some transfers throw halfway, and must leave no money, timer or notice behind.

import { type CommandContext, defineMachine } from '../../../../../src/js/machine/machine.ts'
import type { Notice, Transfer } from '../../history.ts'
import { setup } from '../calls.ts'
import { openingBalances, persistent, queues } from '../settings.ts'
import { behaviour } from './server.ts'

interface Hold extends Transfer {
  readonly id: string
  readonly fee: number
  readonly dueMs: number
}

function opening() {
  return {
    balances: [...openingBalances],
    holds: new Map<string, Hold>(),
    transfers: 0,
    fee: setup.version - 1,
    count: 0,
  }
}

type State = ReturnType<typeof opening>

function credit({ balances }: State, wallet: number, cents: number): void {
  balances[wallet] = (balances[wallet] ?? 0) + cents
}

function pay(state: State, { id, to, cents, fee, dueMs }: Hold, { addJob, now }: CommandContext): void {
  addJob(queues.notices, { id, fee, lateMs: now - dueMs } satisfies Notice, persistent)
  credit(state, to, cents)
  credit(state, 0, fee)
}

function raiseFee(state: State): void {
  state.fee++
}

export const bank = defineMachine({
  version: setup.version,
  state: opening,
  commands: {
    transfer(state, transfer: Transfer & { readonly id: string }, context) {
      const { id, from, cents, holdMs } = transfer
      const { fee } = state
      if ((state.balances[from] ?? 0) < cents + fee) return { number: null, fee }
      const hold = { ...transfer, fee, dueMs: context.now + holdMs }
      credit(state, from, -cents - fee)
      if (holdMs === 0) pay(state, hold, context)
      else context.setTimer(id, holdMs, this.release, id)
      if (context.random() < 0.25) throw new Error('The transfer fails on purpose')
      if (holdMs > 0) state.holds.set(id, hold)
      return { number: ++state.transfers, fee }
    },
    release(state, id: string, context) {
      pay(state, state.holds.get(id) as Hold, context)
      state.holds.delete(id)
    },
    ping: () => true,
    /** The command of the workers and the schedule. It counts as counter.ts does. */
    count(state) {
      state.count = (Math.abs(state.count) + 1) * (state.count < 0 || behaviour.type === 'deviates' ? -1 : 1)
      return state.count
    },
  },
  upgrades: Object.fromEntries(Array.from({ length: setup.version - 1 }, (_, i) => [i + 2, raiseFee])),
})
