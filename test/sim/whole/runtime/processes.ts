// The simulated processes that may call Node.js, with the machine on which each one runs.

import type { Clock } from '../../../../src/server/node/ports.ts'
import type { MachineClock } from '../../world/clock.ts'
import type { Owner, World } from '../../world/world.ts'

export interface Process {
  readonly owner: Owner
  /** The name of its machine. */
  readonly host: string
  readonly machine: MachineClock
  /** Its own monotonic clock. */
  readonly clock: Clock
}

export class Processes {
  readonly #world: World
  readonly #all = new WeakMap<Owner, Process>()

  constructor(world: World) {
    this.#world = world
  }

  add(process: Process): void {
    this.#all.set(process.owner, process)
  }

  /** The process whose event runs. */
  get current(): Process {
    const process = this.#all.get(this.#world.running)
    if (process !== undefined) return process
    const error = new Error('Code outside of a simulated process has asked for a timer, a clock or a socket')
    this.#world.violated('nothing real is reached', String(error.stack))
    throw error
  }
}
