// A replicated service that never sells a seat twice. Run it with: npx raft-sidecar dev --hooks -- node seats.mjs

import { defineMachine } from 'raft-sidecar/machine'

const seats = defineMachine({
  state: () => ({ seats: new Map() }),
  commands: {
    hold(state, { seat, user }, { setTimer }) {
      if (state.seats.has(seat)) return 'taken'
      state.seats.set(seat, { user, isPaid: false })
      setTimer(`hold/${seat}`, '10m', this.release, { seat }) // survives restarts
      return 'held'
    },
    pay(state, { seat, user }, { clearTimer, addJob }) {
      const hold = state.seats.get(seat)
      if (!hold || hold.user !== user) return 'expired'
      if (hold.isPaid) return 'paid'
      hold.isPaid = true
      clearTimer(`hold/${seat}`)
      addJob('mails', { to: user }) // once, and not once for each instance
      return 'paid'
    },
    release: (state, { seat }) => state.seats.delete(seat),
  },
})

const booking = await seats.start()
console.log(await booking.hold({ seat: 'D1', user: 'ada' })) // prints: held
console.log(await booking.hold({ seat: 'D1', user: 'bob' })) // prints: taken
console.log(await booking.read((state) => state.seats.size)) // prints: 1
await booking.close()
