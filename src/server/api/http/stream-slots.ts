// Bounds the requests that stay open: streams, long polls and searches. Each takes memory for as long as its
// client wants.

import type { Readable } from 'node:stream'
import type { Usage } from '../../node/status/problems/limits.ts'
import { Refusal } from './problem.ts'

export const maxSessionStreams = 4096
export const maxOtherStreams = 2048
export const maxSearches = 2048

type Held = 'streams and waiting reads' | 'sessions on this node' | 'searches and changes of many jobs'

export class StreamSlots {
  readonly #max: number
  readonly #what: Held
  #taken = 0

  constructor(max: number, what: Held = 'streams and waiting reads') {
    this.#max = max
    this.#what = what
  }

  get usage(): Usage {
    return { used: this.#taken, max: this.#max }
  }

  /** Returns a function that gives the slot back; call it once. Throws Refusal when all slots are taken. */
  take(): () => void {
    if (this.#taken >= this.#max) {
      const code = this.#what === 'sessions on this node' ? 'too-many-sessions' : 'too-many-streams'
      throw new Refusal(code, `There are ${this.#max} ${this.#what} already: end one, or try again in a moment.`)
    }
    this.#taken++
    return () => {
      this.#taken--
    }
  }

  /** Takes a slot until the stream is over. Destroys the stream if there is none, and throws Refusal. */
  hold(stream: Readable): void {
    try {
      stream.once('close', this.take())
    } catch (error) {
      stream.destroy()
      throw error
    }
  }
}
