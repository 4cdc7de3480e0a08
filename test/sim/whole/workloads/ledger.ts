// Counts effects that must happen exactly once. Such an effect is a job without an id in the queue `ledger`, so a
// repeat would be a second job with the same mark.

import type { TransactionChange } from '../../../../src/js/client/client.ts'
import type { Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'

const invariant = 'each acknowledged call has its effect once'

export const ledgerQueue = 'ledger'

export class Ledger implements Workload {
  readonly #setting: Setting
  /** The id of the job with each mark. */
  readonly #seen = new Map<string, string>()
  readonly #due = new Set<string>()
  readonly #forbidden = new Set<string>()

  constructor(setting: Setting) {
    this.#setting = setting
  }

  start(program: Program): void {
    program.work<string>(ledgerQueue, ({ data, id }) => this.note(data, id), { slots: 10 })
  }

  operate(operator: Program): void {
    // The checks of the store read all of it after each entry, so it must stay small.
    const settings = { maxResults: 1, attempts: 100 }
    void operator.call('configure', () => operator.raft.queue(ledgerQueue).configure(settings))
  }

  /** The change that causes the effect. */
  entry(mark: string): TransactionChange {
    return { addJob: ledgerQueue, data: mark }
  }

  /** A user has been told that the effect has happened. */
  expect(mark: string): void {
    if (!this.#seen.has(mark)) this.#due.add(mark)
  }

  /** A user has been told that the effect will never happen. */
  forbid(mark: string): void {
    this.#forbidden.add(mark)
    if (this.#seen.has(mark)) this.#setting.violated(invariant, `${mark} has happened, but a user is told otherwise`)
  }

  /** The job with this id has the mark. */
  note(mark: string, id: string): void {
    const first = this.#seen.get(mark) ?? id
    this.#seen.set(mark, first)
    this.#due.delete(mark)
    if (first !== id) this.#setting.violated(invariant, `${mark} has happened twice: as ${first} and as ${id}`)
    if (this.#forbidden.has(mark)) this.#setting.violated(invariant, `${mark} happens, but a user was told otherwise`)
  }

  missing(): string | null {
    return this.#due.size === 0 ? null : `these effects have not happened: ${[...this.#due].join(', ')}`
  }
}
