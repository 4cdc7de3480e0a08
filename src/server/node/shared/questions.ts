// Asks peers until they have answered, or until a deadline. Messages may be lost, so a question is sent in rounds.

import type { Clock } from '../ports.ts'

interface Question<Response> {
  /** The number by which a response names its question. */
  readonly key: number
  readonly timeoutMs: number
  /** Sends requests, and returns the pause in ms, or null to stop. After the deadline, it is called one last time. */
  round(leftMs: number, earlierRounds: number): number | null
  take(response: Response): void
}

export class Questions<Response> {
  /** Each open question, with the function that ends its pause. */
  readonly #open = new Map<Question<Response>, () => void>()

  async ask(clock: Clock, question: Question<Response>): Promise<void> {
    const deadlineMs = clock.monotonicMs() + question.timeoutMs
    this.#open.set(question, () => {})
    for (let rounds = 0, leftMs = question.timeoutMs; ; leftMs = deadlineMs - clock.monotonicMs()) {
      const pauseMs = question.round(leftMs, rounds++)
      if (pauseMs === null || leftMs <= 0) break
      await new Promise<void>((resolve) => {
        this.#open.set(question, resolve)
        clock.after(pauseMs, resolve)
      })
    }
    this.#open.delete(question)
  }

  answered(key: number, response: Response): void {
    for (const question of this.#open.keys()) if (question.key === key) question.take(response)
  }

  /** Begins the next round of a question now. Without a key, does so for all questions. */
  wake(key?: number): void {
    for (const [question, wake] of this.#open) if (key === undefined || question.key === key) wake()
  }
}
