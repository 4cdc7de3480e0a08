// One instance of a state machine, which also makes calls. Its arguments are the checkout and the port of its sidecar.

import assert from 'node:assert/strict'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as pause } from 'node:timers/promises'
import type { createHooks } from '../../../src/js/client/hooks.ts'
import type { defineMachine } from '../../../src/js/machine/machine.ts'
import { anyCounter, callerOf } from './caller.ts'
import { builtClient, requireFrom, serve } from './serve.ts'

export interface Setup {
  /** Counters on one of the two libraries, or a machine with entries that each have a timer. */
  readonly kind: 'createHooks' | 'defineMachine' | 'entries'
  readonly hooksPort: number
  readonly entries: number
}

const [checkout = '', port] = process.argv.slice(2)
const raft = builtClient(checkout, Number(port))
let call: () => Promise<unknown>
let fill = async () => {}

function increment(counts: Map<string, number>, key: string): number {
  const count = (counts.get(key) ?? 0) + 1
  counts.set(key, count)
  return count
}

async function startHooks({ hooksPort }: Setup): Promise<typeof call> {
  let counts = new Map<string, number>()
  const hooks = requireFrom<{ createHooks: typeof createHooks }>(checkout, 'raft-sidecar/hooks').createHooks({
    apply: (command) => increment(counts, (command as { key: string }).key),
    snapshot: () => [...counts],
    async restore(state) {
      counts = new Map(await state.json<[string, number][]>())
    },
  })
  await hooks.listen(hooksPort)
  return async () => assert.ok((await raft.propose<number>({ key: anyCounter() })).result > 0)
}

async function startMachine({ kind, hooksPort, entries }: Setup): Promise<typeof call> {
  const machine = requireFrom<{ defineMachine: typeof defineMachine }>(checkout, 'raft-sidecar/machine').defineMachine({
    // The checkout of --against may have another default.
    atomic: true,
    state: () => ({
      counts: new Map<string, number>(),
      seats: new Map<string, { user: string; since: number; isPaid: boolean }>(),
    }),
    commands: {
      add: (state, { key }: { key: string }) => increment(state.counts, key),
      hold(state, { seat, user }: { seat: string; user: string }, { now, random, setTimer }) {
        state.seats.set(seat, { user, since: now, isPaid: false })
        setTimer(`hold/${seat}`, 3_600_000 * (1 + random()), this.release, { seat })
        return 'held'
      },
      release: (state, { seat }: { seat: string }) => state.seats.delete(seat),
    },
  })
  const instance = await machine.start({ port: hooksPort, url: `http://127.0.0.1:${port}` })
  const hold = (seat: number) => instance.hold({ seat: `seat-${seat}`, user: `user-${seat}` })
  fill = async () => {
    for (let from = 0; from < entries; from += 1000)
      await Promise.all(Array.from({ length: Math.min(1000, entries - from) }, (_, at) => hold(from + at)))
  }
  if (kind === 'entries') return async () => assert.equal(await hold(Math.floor(Math.random() * entries)), 'held')
  return async () => assert.ok((await instance.add({ key: anyCounter() })) > 0)
}

const functions = {
  async start(setup: Setup) {
    call = await (setup.kind === 'createHooks' ? startHooks(setup) : startMachine(setup))
  },

  fill: (_: null) => fill(),

  ...callerOf(() => call()),

  /** The longest block of this process's event loop while its sidecar takes a new snapshot. */
  async snapshot(_: null) {
    await call()
    const delays = monitorEventLoopDelay({ resolution: 1 })
    delays.enable()
    await pause(10)
    const beganMs = performance.now()
    await raft.snapshot()
    delays.disable()
    return { 'block ms': delays.max / 1e6, 'snapshot ms': performance.now() - beganMs }
  },
}
export type MachineProgram = typeof functions

await serve(functions)
