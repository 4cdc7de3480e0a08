// Requests that wait until the application has reported its position. Only a report that was requested later counts,
// because the application may have lost its state since an earlier one.

interface Confirmation {
  /**
   * An urgent request fails when the application does not answer. Any other request waits until the application
   * answers.
   */
  readonly isUrgent: boolean
  resolve(): void
  reject(error: Error): void
}

export class Confirmations {
  readonly #waiting = new Set<Confirmation>()

  get isWanted(): boolean {
    return this.#waiting.size > 0
  }

  wait(isUrgent = false): Promise<void> {
    return new Promise((resolve, reject) => this.#waiting.add({ isUrgent, resolve, reject }))
  }

  /**
   * Call `asked` before the node asks the application for its position, and call the returned function after the
   * answer.
   */
  asked(): () => void {
    const asked = [...this.#waiting]
    return () => {
      for (const confirmation of asked) {
        this.#waiting.delete(confirmation)
        confirmation.resolve()
      }
    }
  }

  /** The application does not answer, which ends only urgent requests, or this node is closing. */
  refuse(which: 'urgent' | 'all', why: string): void {
    for (const confirmation of this.#waiting) {
      if (which === 'urgent' && !confirmation.isUrgent) continue
      this.#waiting.delete(confirmation)
      confirmation.reject(new Error(`Cannot confirm the position of the application: ${why}`))
    }
  }
}
