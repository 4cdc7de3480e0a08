// The application of faults.test.ts: one instance of a machine, which takes calls over HTTP on PORT. The machine counts
// all that happens to an order, so that anything that happens twice shows.

import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { defineMachine, SidecarError } from '../../../../../src/js/machine/machine.ts'

export interface Order {
  readonly id: string
  readonly dueMs: number
  /** One random number for each time that the order was placed. Each is also in a job of the queue `placed`. */
  readonly placed: number[]
  /** The same for its timer, and the queue `expired`. */
  readonly expired: number[]
  isEarly: boolean
}

const shop = defineMachine({
  // The bank of test/real/faults/ is atomic.
  atomic: false,
  state: () => ({ orders: new Map<string, Order>(), isFrozen: false }),
  commands: {
    place({ orders }, { id, afterMs }: { id: string; afterMs: number }, { now, random, setTimer, addJob }): number {
      const order = orders.get(id) ?? { id, dueMs: now + afterMs, placed: [], expired: [], isEarly: false }
      const draw = random()
      orders.set(id, order)
      order.placed.push(draw)
      addJob('placed', `${id} ${draw}`)
      setTimer(id, afterMs, this.expire, id)
      return draw
    },
    expire({ orders, isFrozen }, id: string, { now, random, setTimer, addJob }): void {
      // So timers stay pending for as long as the test needs, however slow the machine is.
      if (isFrozen) {
        setTimer(id, '2s', this.expire, id)
        return
      }
      const order = orders.get(id) as Order
      const draw = random()
      order.expired.push(draw)
      order.isEarly ||= now < order.dueMs
      addJob('expired', `${id} ${draw}`)
    },
    freeze(state, isFrozen: boolean) {
      state.isFrozen = isFrozen
    },
  },
})

const instance = await shop.start({
  onError(error) {
    // Outages and full queues are part of the test.
    if (!(error instanceof SidecarError) || error.code === 'mark-differs') console.error(error)
  },
})

createServer(async (request, response) => {
  try {
    const { call, args, key } = (await json(request)) as {
      call: 'place' | 'freeze' | 'read'
      args: never
      key?: string
    }
    const value = await (call === 'read'
      ? instance.read(({ orders }) => [...orders.values()])
      : instance[call](args, key === undefined ? {} : { key }))
    response.end(JSON.stringify({ value }))
  } catch (error) {
    if (!(error instanceof SidecarError) || error.status === 200) console.error(error)
    response.writeHead(503).end()
  }
}).listen(Number(process.env.PORT), '127.0.0.1')
