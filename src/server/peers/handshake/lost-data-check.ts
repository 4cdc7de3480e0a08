// Checks each run of a peer's process once: has the peer lost data that this node remembers of it? Until the check has
// passed, messages from that run do not count. A run that passed is not checked again. Its next greeting may be older
// than entries that the run has acknowledged over another link. That is safe, because a process cannot forget while it
// runs. Only a start can come from an older data directory.

import type { TransportEvents } from '../../node/ports.ts'
import type { Hello } from './handshake.ts'

export class LostDataCheck {
  readonly #greeted: TransportEvents['greeted']
  /** Newest run that passed. */
  #passedRun: string | null = null
  /** The check in progress. All links of the same run wait for it. */
  #pending: { readonly run: string; readonly verdict: Promise<string | null> } | null = null

  constructor(greeted: TransportEvents['greeted']) {
    this.#greeted = greeted
  }

  /** Resolves with a sentence when the peer has lost data, otherwise with null. */
  judge(hello: Hello): Promise<string | null> {
    const { id: run } = hello.standing.run
    if (run === this.#passedRun) return Promise.resolve(null)
    if (this.#pending?.run === run) return this.#pending.verdict
    const pending = { run, verdict: this.#ask(hello) }
    this.#pending = pending
    const done = () => {
      if (this.#pending === pending) this.#pending = null
    }
    pending.verdict.then(done, done)
    return pending.verdict
  }

  async #ask(hello: Hello): Promise<string | null> {
    const sentence = await this.#greeted(hello.id, hello.standing)
    if (sentence === null) this.#passedRun = hello.standing.run.id
    return sentence
  }
}
