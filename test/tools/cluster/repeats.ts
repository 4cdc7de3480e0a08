// Remembers writes that were acknowledged under idempotency keys. Every node must answer a repeat like the first
// request.

import assert from 'node:assert/strict'
import type { Client } from '../../../src/js/client/client.ts'

interface Acknowledged<Answer> {
  readonly key: string
  readonly number: number
  readonly answer: Answer
}

/** Sends the write of this number under the idempotency key. */
type Send<Answer> = (client: Client, number: number, key: string) => Promise<Answer>

export class KeyedProposals<Answer extends { readonly duplicate?: true }> {
  readonly acknowledged: Acknowledged<Answer>[] = []
  readonly #send: Send<Answer>

  constructor(send: Send<Answer>) {
    this.#send = send
  }

  /** Proposes `count` more writes, through these nodes in turn. */
  async propose(count: number, clients: readonly Client[]): Promise<void> {
    const first = this.acknowledged.length
    const numbers = Array.from({ length: count }, (_, at) => first + at)
    this.acknowledged.push(
      ...(await Promise.all(
        numbers.map(async (number) => {
          const client = clients[number % clients.length]
          assert(client !== undefined)
          const key = `key-${number}`
          const answer = await this.#send(client, number, key)
          return { key, number, answer }
        }),
      )),
    )
    // An answer may be marked as a duplicate, because the client repeats a request whose answer was lost.
    const places = new Set(this.acknowledged.map(({ answer }) => JSON.stringify({ ...answer, duplicate: true })))
    assert.equal(places.size, this.acknowledged.length, 'each new key must have its own entry')
  }

  /** Asserts that each node answers every repeat like the first request. */
  async areAnsweredBy(clients: readonly Client[]): Promise<void> {
    const wanted = this.acknowledged.map(({ key, answer }) => ({ key, ...answer, duplicate: true }))
    for (const client of clients) {
      const answers = await Promise.all(
        this.acknowledged.map(async ({ key, number }) => ({ key, ...(await this.#send(client, number, key)) })),
      )
      assert.deepEqual(answers, wanted)
    }
  }
}
