// Finds the command at which an application fails or hangs. The commands of a suspected batch go one at a time, so that
// only the failing one waits, and its index is known.
//
// A suspicion lasts until its commands have passed, also across restarts of the node and of the application. Otherwise
// a command that crashes the application would never be found.
//
// A failure does not show that the application has seen the command: a proxy, a firewall or a frozen process may have
// caused it. Only two things show that. The application has answered that command itself. Or the command has failed
// twice, and the application has answered a request without commands in between.

export interface Range {
  readonly first: number
  readonly last: number
}

export interface Suspicion extends Range {
  /** The command that has failed or hung alone, or 0. */
  readonly stopsAt: number
}

export interface SuspicionStore {
  load(): Suspicion | null
  /** Replaces what was saved before, in the order of the calls. */
  save(suspicion: Suspicion | null): Promise<void>
}

/** After this many failures of a batch, its commands are delivered one at a time. */
const maxFailures = 3

export class Suspects {
  readonly #store: SuspicionStore | null
  #suspicion: Suspicion | null
  #failures: number
  /** The last command that the application is known to have failed on. */
  #seenIndex = 0
  /** Whether the application has answered a request without commands since the last failure. */
  #hasWorked = false
  #saving = Promise.resolve()

  constructor(store: SuspicionStore | null) {
    this.#store = store
    this.#suspicion = store?.load() ?? null
    this.#failures = this.#suspicion === null ? 0 : maxFailures
  }

  /** The command that has failed or hung alone. It need not be the cause. */
  get stopsAt(): number | null {
    return this.#suspicion?.stopsAt || null
  }

  /** Whether the application is known to have seen the command at `stopsAt`. */
  get hasSeen(): boolean {
    return this.#seenIndex === this.stopsAt
  }

  /** Resolves when the last change is saved, or could not be saved. */
  get saved(): Promise<void> {
    return this.#saving
  }

  goesAlone(index: number): boolean {
    if (this.#suspicion === null) return false
    const { first, last, stopsAt } = this.#suspicion
    return index === stopsAt || (this.#failures >= maxFailures && index >= first && index <= last)
  }

  /** `reached`: whether the batch has reached the application, if the answer shows that. */
  failed(batch: Range, reached?: boolean): void {
    this.#suspect(batch, 1, reached)
  }

  /** The application has answered a request without commands. */
  worked(): void {
    this.#hasWorked = true
  }

  /** Each further attempt with the whole batch would take a whole timeout. */
  hangs(batch: Range): void {
    this.#suspect(batch, maxFailures)
  }

  /** The application refuses every request, so no command is named until one fails in another way. */
  acquit(): void {
    if (this.#suspicion !== null) this.#become({ ...this.#suspicion, stopsAt: 0 })
  }

  /** Every command through this index is delivered. */
  passed(index: number): void {
    if (this.#suspicion === null) return
    const { last, stopsAt } = this.#suspicion
    if (Math.max(last, stopsAt) <= index) this.#become(null)
    else if (stopsAt <= index) this.#become({ ...this.#suspicion, stopsAt: 0 })
  }

  #suspect({ first, last }: Range, failures: number, reached?: boolean): void {
    const before = this.#suspicion
    const isRepeated = before !== null && first <= before.last && last >= before.first
    this.#failures = failures + (isRepeated ? this.#failures : 0)
    if (first === last && (reached ?? (isRepeated && this.#hasWorked))) this.#seenIndex = first
    this.#hasWorked = false
    // On its way back to the named command, a restarted application may fail once for another reason.
    const isNamed = first === last && (this.stopsAt === null || this.#failures >= maxFailures)
    const range = isRepeated ? { first: before.first, last: Math.max(before.last, last) } : { first, last }
    this.#become({ ...range, stopsAt: isNamed ? first : (before?.stopsAt ?? 0) })
  }

  #become(next: Suspicion | null): void {
    const before = this.#suspicion
    if (next?.first === before?.first && next?.last === before?.last && next?.stopsAt === before?.stopsAt) return
    this.#suspicion = next
    // Without the file, the search only begins again after a restart.
    this.#saving = this.#store?.save(next).catch(() => {}) ?? this.#saving
  }
}
