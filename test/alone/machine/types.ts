// What the compiler must take and refuse. It never runs: `npm run check` compiles it, and test/real/slow/package/
// compiles it against the installed package.

import { type CommandContext, type Commands, defineMachine } from '../../../src/js/machine/machine.ts'
import { testMachine } from '../../../src/js/testing/testing.ts'

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
declare function exactly<Wanted>(): <Got extends string | number | boolean | object | undefined>(
  value: Got,
  ...proof: Same<Got, Wanted> extends true ? [] : [never]
) => void

interface Held {
  user: string
  isPaid: boolean
}
type Seat = { seat: string }

const seats = defineMachine({
  version: 2,
  state: () => ({ seats: new Map<string, Held>() }),
  commands: {
    hold(state, { seat, user }: Seat & { user: string }, { setTimer }) {
      if (state.seats.has(seat)) return 'taken'
      state.seats.set(seat, { user, isPaid: false })
      setTimer(`hold/${seat}`, '10m', this.release, { seat })
      setTimer('count', new Date(0), this.count)
      // @ts-expect-error: the arguments of the timer's command are missing
      setTimer('a', '10m', this.release)
      // @ts-expect-error: they have another type
      setTimer('a', '10m', this.release, { seat: 7 })
      // @ts-expect-error: there is no such command
      setTimer('a', '10m', this.relaese, { seat })
      // @ts-expect-error: the state has no such field
      state.saets.clear()
      return 'held'
    },
    find: (state, seat: string) => state.seats.get(seat),
    release: (state, { seat }: Seat) => state.seats.delete(seat),
    count: (state) => state.seats.size,
    list: (state, prefix?: string) => [...state.seats.keys()].filter((seat) => seat.startsWith(prefix ?? '')),
    sweep(_state, _, { setTimer, addJob, now }) {
      setTimer('sweep', '1h', this.sweep)
      addJob('sweeps', { now }, { delay: '1s' })
      // @ts-expect-error: there is no such option
      addJob('sweeps', null, { dealy: '1s' })
      return now
    },
    annotated(_state, _: undefined, context: CommandContext) {
      context.clearTimer('sweep')
    },
  },
  upgrades: {
    2(state, { setTimer }) {
      state.seats.clear()
      setTimer('sweep', 0, this.sweep)
    },
  },
})

export async function calls(): Promise<void> {
  const booking = await seats.start({ port: 8080, url: 'http://127.0.0.1:4001' })
  exactly<'held' | 'taken'>()(await booking.hold({ seat: 'D1', user: 'ada' }, { key: 'a', timeoutMs: 500 }))
  exactly<Held | undefined>()(await booking.find('D1'))
  exactly<boolean>()(await booking.release({ seat: 'D1' }))
  exactly<number>()(await booking.count())
  exactly<number>()(await booking.sweep(undefined, { key: 'a' }))
  exactly<string[]>()([...(await booking.list()), ...(await booking.list('D'))])
  await booking.annotated()
  exactly<number>()(await booking.read((state, { version }) => state.seats.size + version))
  // @ts-expect-error: there is no such command
  await booking.hlod({ seat: 'D1', user: 'ada' })
  // @ts-expect-error: an argument is missing
  await booking.hold({ seat: 'D1' })
  // @ts-expect-error: all arguments are missing
  await booking.release()
  // @ts-expect-error: this command has no arguments, so these are not its options
  await booking.count({ key: 'a' })
  // @ts-expect-error: the command never has this result
  if ((await booking.hold({ seat: 'D1', user: 'ada' })) === 'paid') return
  await booking.read((state) => {
    // @ts-expect-error: a read does not change the state
    state.seats = new Map()
  })

  const tested = testMachine(seats)
  const inPlaceOfStarted: typeof booking = tested
  exactly<'held' | 'taken'>()(await (await tested.upgradeTo(seats)).hold({ seat: 'D1', user: 'ada' }))
  await inPlaceOfStarted.close()
}

// Commands may be defined apart from their machine, as in another file.
const counting = { add: (state, amount: number) => (state.count += amount) } satisfies Commands<{ count: number }>
const asking = { isZero: (state) => state.count === 0 } satisfies Commands<{ count: number }>
const counter = defineMachine({ atomic: false, state: () => ({ count: 0 }), commands: { ...counting, ...asking } })

export async function connectsAndWatches(): Promise<void> {
  const connection = counter.connect()
  exactly<number>()(await connection.add(1))
  exactly<boolean>()(await connection.isZero())
  // @ts-expect-error: the argument has another type
  await connection.add('1')
  // @ts-expect-error: a connection has no state
  await connection.read(() => 1)
  for await (const count of (await counter.start()).watch((state) => state.count)) exactly<number>()(count)
}

// The order of the fields does not matter.
defineMachine({
  version: 2,
  state: () => ({ count: 0 }),
  upgrades: { 2: (state) => void state.count++ },
  commands: {
    begin(_state, seat: Seat, { setTimer }) {
      setTimer('a', '1s', this.end, seat)
    },
    end: (_state, { seat }: Seat) => seat,
  },
})

const state = () => ({ count: 0, seats: new Map<string, string>() })
// @ts-expect-error: the name is reserved
defineMachine({ state, commands: { read: () => 1 } })
// @ts-expect-error: the name is reserved
defineMachine({ state, commands: { close: () => 1 } })
// @ts-expect-error: the name is reserved
defineMachine({ state, commands: { then: () => 1 } })
// @ts-expect-error: a command is synchronous
defineMachine({ state, commands: { add: async (state) => ++state.count } })
// @ts-expect-error: a Map is not JSON
defineMachine({ state, commands: { hold: (state, seat: string) => state.seats.set(seat, 'ada') } })
// @ts-expect-error: a Date is not JSON
defineMachine({ state, commands: { time: (_state, _, { now }) => new Date(now) } })
// @ts-expect-error: a number cannot be changed in place
defineMachine({ state: () => 0, commands: { add: () => 1 } })
