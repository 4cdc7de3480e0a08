// Limits repeated log lines. Retries can go on for days, so a state is logged once for each subject, and again only
// after it has changed.

/** The part of pino that this folder uses. */
export interface PeerLogger {
  info(fields: object, sentence: string): void
  warn(fields: object, sentence: string): void
}

/** More subjects than there are peers and links. */
const maxSubjects = 256

/** Limits for one hour: reasons for each address, and addresses. */
const maxReasons = 8
const maxAddresses = 256
const hourMs = 3_600_000

export class Journal {
  readonly #logger: PeerLogger
  readonly #states = new Map<string, string>()
  /** Reasons logged in this hour, by address. */
  readonly #hourly = new Map<string, Set<string>>()
  #hourBeganMs = performance.now()

  constructor(logger: PeerLogger) {
    this.#logger = logger
  }

  info(subject: string, state: string, fields: object, sentence: string): void {
    if (this.#changed(subject, state)) this.#logger.info(fields, sentence)
  }

  warn(subject: string, state: string, fields: object, sentence: string): void {
    if (this.#changed(subject, state)) this.#logger.warn(fields, sentence)
  }

  /**
   * For events that a remote address can cause at will. Each address gets one line for each reason, and only a few
   * lines per hour.
   */
  warnHourly(remote: string, reason: string, fields: object, sentence: string): void {
    const nowMs = performance.now()
    if (nowMs - this.#hourBeganMs >= hourMs) {
      this.#hourly.clear()
      this.#hourBeganMs = nowMs
    }
    const logged = this.#hourly.get(remote) ?? new Set()
    if (logged.has(reason) || logged.size === maxReasons) return
    if (logged.size === 0 && this.#hourly.size === maxAddresses) return
    this.#hourly.set(remote, logged.add(reason))
    this.#logger.warn(fields, sentence)
  }

  forget(subject: string): void {
    this.#states.delete(subject)
  }

  #changed(subject: string, state: string): boolean {
    const before = this.#states.get(subject)
    if (before === state) return false
    // Deleting the subject first moves it to the end of the map. So the first key is the one that has not changed for
    // longest.
    this.#states.delete(subject)
    this.#states.set(subject, state)
    if (this.#states.size > maxSubjects) {
      for (const oldest of this.#states.keys()) {
        this.#states.delete(oldest)
        break
      }
    }
    return true
  }
}
