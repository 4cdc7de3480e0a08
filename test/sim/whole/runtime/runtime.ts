// Gives simulated processes the timers, clocks, randomness and TCP of Node.js, so that code without ports can run in a
// history. A call belongs to the process whose event runs. The trap still reports every function that is not listed.

import { createRequire } from 'node:module'
import { drain } from '../../world/drain.ts'
import { guard, installTrap, type StandIns } from '../../world/trap.ts'
import type { Owner, World } from '../../world/world.ts'
import { Processes } from './processes.ts'
import { Tcp } from './tcp.ts'
import { timerStandIns } from './timers.ts'

installTrap()
// undici serves all timeouts of a process from one timer, which the simulated processes would share.
const require = createRequire(import.meta.url)
const undiciTimers: object = require('undici/lib/util/timers.js')
for (const name of ['setTimeout', 'setFastTimeout']) guard(undiciTimers, name, 'setTimeout')
for (const name of ['clearTimeout', 'clearFastTimeout']) guard(undiciTimers, name, 'clearTimeout')
// undici reads these files at its first connection. The trap would report that in a history.
const h1 = createRequire(require.resolve('undici/lib/dispatcher/client-h1.js'))
for (const name of ['llhttp-wasm', 'llhttp_simd-wasm']) h1(`../llhttp/${name}.js`)

export class Runtime {
  readonly processes: Processes
  readonly tcp: Tcp
  readonly standIns: StandIns
  readonly #world: World
  readonly #endings: (readonly [Owner, () => void])[] = []

  constructor(world: World) {
    const processes = new Processes(world)
    const random = world.random('runtime')
    const randomBytes = (size: number) => Buffer.from(Array.from({ length: size }, () => random.below(256)))
    this.#world = world
    this.processes = processes
    this.tcp = new Tcp(world, processes)
    this.standIns = {
      ...timerStandIns(world, processes),
      ...this.tcp.standIns,
      'Date.now': () => processes.current.machine.unixMs,
      'performance.now': () => processes.current.clock.monotonicMs(),
      'process.hrtime.bigint': () => BigInt(Math.round(processes.current.machine.uptimeMs * 1e6)),
      // Simulated code takes no time.
      'performance.eventLoopUtilization': () => ({ idle: processes.current.clock.monotonicMs(), active: 0 }),
      'Math.random': () => random.next(),
      'crypto.randomBytes': randomBytes,
      'crypto.randomUUID': () =>
        randomBytes(16)
          .toString('hex')
          .replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'),
      'os.hostname': () => processes.current.host,
      // The API reads the dashboard's page at its start.
      'fs/promises.readFile': () => Promise.reject(new Error('A simulated machine has no installed files')),
    }
  }

  afterHistory(owner: Owner, run: () => void): void {
    this.#endings.push([owner, run])
  }

  /**
   * Call it when all processes have ended. The HTTP parser of an open socket is never collected, and would keep the
   * whole history in memory.
   */
  close(): void {
    const world = this.#world
    world.applies = () => false
    const runIn = (owner: Owner, run: () => void) => {
      world.running = owner
      run()
      drain()
    }
    for (const [owner, run] of this.#endings) runIn(owner, run)
    // The loop also visits the sockets that a client opens in place of a closed one.
    for (const socket of this.tcp.sockets) runIn(socket.process.owner, () => socket.destroy())
  }
}
