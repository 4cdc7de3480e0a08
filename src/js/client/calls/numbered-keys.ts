// Idempotency keys of the form ~CLIENT.NUMBER.FLOOR. FLOOR is the number of the client's oldest request in progress, so
// the cluster can forget the keys with lower numbers.

import { randomBytes } from 'node:crypto'
import { failedWith } from '../error.ts'

/**
 * A hanging request keeps the cluster from forgetting later keys. After this many later requests or commands, the
 * client starts a new series of keys, with a new client id.
 */
const maxRequests = 1000
const maxCommands = 20_000

/** Issues the idempotency keys of one client, and tracks which of their requests are still in progress. */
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

  /**
   * Starts a new series of keys if the sidecar says that this key was reused. That happens when two processes are
   * resumed from one memory image, and so share a client id.
   */
  noteError(key: string | undefined, error: unknown): void {
    if (failedWith(error, 'idempotency-key-reused') && key?.startsWith(`~${this.#series.client}.`))
      this.#series = newSeries()
  }
}

/**
 * Starts a series of keys with a random client id. `open` maps the number of each request in progress, oldest first, to
 * the count of commands in all earlier requests.
 */
function newSeries() {
  return { client: randomBytes(12).toString('base64url'), number: 0, commands: 0, open: new Map<number, number>() }
}
