// The rules of the booking service. Every instance runs these commands in the same order, so all have the same seats.

import { defineMachine } from 'raft-sidecar/machine'

export const seats = defineMachine({
  // Only the seats that are held or paid, by name.
  state: () => ({ seats: new Map() }),
  commands: {
    hold(state, { seat, user, seconds }, { now, setTimer }) {
      if (state.seats.has(seat)) return 'taken'
      state.seats.set(seat, { user, isPaid: false, heldUntilMs: now + seconds * 1000 })
      setTimer(`hold/${seat}`, `${seconds}s`, this.release, { seat })
      return 'held'
    },
    pay(state, { seat, user }, { clearTimer, addJob }) {
      const booking = state.seats.get(seat)
      if (booking === undefined) return 'expired'
      if (booking.user !== user) return 'taken'
      if (booking.isPaid) return 'paid'
      addJob('mails', { user, seat }) // once, and not once for each instance
      clearTimer(`hold/${seat}`)
      state.seats.set(seat, { user, isPaid: true })
      return 'paid'
    },
    release: (state, { seat }) => state.seats.delete(seat),
  },
})
