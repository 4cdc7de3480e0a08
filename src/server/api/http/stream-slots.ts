// Bounds the requests that stay open: streams and long polls. Each takes memory for as long as its client wants.

import type { Readable } from 'node:stream'
import type { Usage } from '../../node/status/problems/limits.ts'
import { type Code, Refusal } from './problem.ts'

export const maxSessionStreams = 4096
export const maxOtherStreams = 2048

export class StreamSlots {
  readonly #max: number
  readonly #code: Code
  #taken = 0

  constructor(max: number, code: Code = 'too-many-streams') {
    this.#max = max
    this.#code = code
  }

  get usage(): Usage {
    return { used: this.#taken, max: this.#max }
  }

  /** Returns a function that gives the slot back; call it once. Throws Refusal when all slots are taken. */
  take(): () => void {
    if (this.#taken >= this.#max) {
      const what = this.#code === 'too-many-sessions' ? 'sessions on this node' : 'streams and waiting reads'
      throw new Refusal(this.#code, `There are ${this.#max} ${what} already: end one, or try again in a moment.`)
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
