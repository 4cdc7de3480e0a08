// Reads API_TOKENS_FILE again while the node runs, so that tokens change without a restart. A file that cannot be used
// changes nothing.

import { readFile } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../base/errors.ts'
import type { Token } from '../config/roles.ts'
import { decodeText, hashComment } from '../config/text.ts'
import { parseTokens, unreadableTokens } from '../config/tokens.ts'
import type { Logger } from '../telemetry/logger.ts'

const rereadMs = 500

type Reading = { readonly tokens: readonly Token[] } | { readonly problem: string }

export class TokenFile {
  readonly #path: string
  readonly #logger: Pick<Logger, 'info' | 'warn'>
  readonly #use: (tokens: readonly Token[]) => void
  /** The last reading that has had its effect. */
  #handled: Reading
  #previous: Reading
  #isReading = false

  /** `tokens` are those that the node has now. */
  constructor(
    path: string,
    tokens: readonly Token[],
    use: (tokens: readonly Token[]) => void,
    logger: Pick<Logger, 'info' | 'warn'>,
  ) {
    this.#path = path
    this.#use = use
    this.#logger = logger
    this.#handled = { tokens }
    this.#previous = this.#handled
  }

  /** Why the file cannot be used, without any word of it. Null when it can. */
  get problem(): string | null {
    return 'problem' in this.#handled ? this.#handled.problem : null
  }

  /** Calls `renew` regularly, until the process ends. It first catches up with changes during a long start. */
  async follow(): Promise<void> {
    await this.renew()
    await this.renew()
    setInterval(() => void this.renew(), rereadMs).unref()
  }

  /** A change counts when two readings in a row agree. Otherwise a half-written file would revoke tokens. */
  async renew(): Promise<void> {
    // Otherwise, reads would accumulate on a file system that does not answer.
    if (this.#isReading) return
    this.#isReading = true
    const reading = await this.#read()
    this.#isReading = false
    const isSettled = isDeepStrictEqual(reading, this.#previous)
    this.#previous = reading
    if (!isSettled || isDeepStrictEqual(reading, this.#handled)) return
    this.#handled = reading
    if ('problem' in reading) {
      this.#logger.warn({ event: 'tokens' }, `The previous tokens stay in use. ${reading.problem}`)
      return
    }
    this.#use(reading.tokens)
    const names = reading.tokens.map(({ name, role }) => `${name} (${role})`).join(', ')
    this.#logger.info({ event: 'tokens' }, `The API now accepts these tokens of ${this.#path}: ${names}`)
  }

  async #read(): Promise<Reading> {
    try {
      const bytes = await readFile(this.#path).catch((error: unknown) => Promise.reject(unreadableTokens(error)))
      return { tokens: parseTokens(decodeText(bytes, this.#path, hashComment), this.#path) }
    } catch (error) {
      return { problem: messageOf(error) }
    }
  }
}
