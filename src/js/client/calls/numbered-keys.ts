// Idempotency keys of the form ~CLIENT.NUMBER.FLOOR. The floor is the oldest request in progress, so the cluster can
// forget all earlier ones.

import { randomBytes } from 'node:crypto'
import { failedWith } from '../error.ts'

/**
 * A hanging request keeps the cluster from forgetting later keys. After this many later requests or commands, the
 * client takes a new name.
 */
const maxRequests = 1000
const maxCommands = 20_000

export class KeyIssuer {
  #series = newSeries()

  /** Runs a request of so many commands with a new key. When `request` has ended, the key must not be sent again. */
  async use<Answer>(commands: number, request: (key: string) => Promise<Answer>): Promise<Answer> {
    const series = this.#series
    const number = ++series.number
    series.open.set(number, series.commands)
    series.commands += commands
    const [[floor, commandsBefore] = [0, 0]] = series.open
    if (number - floor >= maxRequests || series.commands - commandsBefore >= maxCommands) this.#series = newSeries()
    const key = `~${series.client}.${number}.${floor}`
    try {
      return await request(key)
    } catch (error) {
      this.noteError(key, error)
      throw error
    } finally {
      series.open.delete(number)
    }
  }

  /** Two processes that were resumed from one memory image share a name. The one that is refused takes a new name. */
  noteError(key: string | undefined, error: unknown): void {
    if (failedWith(error, 'idempotency-key-reused') && key?.startsWith(`~${this.#series.client}.`))
      this.#series = newSeries()
  }
}

/** `open` has the requests in progress, oldest first, each with the number of commands before it. */
function newSeries() {
  return { client: randomBytes(12).toString('base64url'), number: 0, commands: 0, open: new Map<number, number>() }
}
