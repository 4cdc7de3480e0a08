// Connections to one port, opened as they are needed. During a stall each request opens one, as new users would.

import { Connection } from './connection.ts'

/** A server of Node.js closes an idle connection after 5 s, which would fail a request that is just being sent. */
const maxIdleMs = 4_000
const timeoutMs = 60_000

export class ConnectionPool {
  readonly #port: number
  /** Oldest first. */
  readonly #idle: { readonly connection: Connection; readonly sinceMs: number }[] = []

  constructor(port: number) {
    this.#port = port
  }

  async send(request: string): Promise<void> {
    while (this.#idle[0] !== undefined && performance.now() - this.#idle[0].sinceMs > maxIdleMs)
      this.#idle.shift()?.connection.close()
    const connection = this.#idle.pop()?.connection ?? new Connection(this.#port, timeoutMs)
    try {
      await connection.send(request)
    } catch (error) {
      connection.close()
      throw error
    }
    this.#idle.push({ connection, sinceMs: performance.now() })
  }

  close(): void {
    for (const { connection } of this.#idle.splice(0)) connection.close()
  }
}
