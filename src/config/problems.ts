// Collects everything that is wrong with the settings. The start then fails with one line, which never contains the
// value of a secret.

import { exitCodes, FatalError } from '../base/errors.ts'
import { secretNames } from './settings.ts'

const maxShownLength = 120

export class Problems {
  readonly #byName = new Map<string, string>()
  readonly #places = new Map<string, string>()
  readonly #warnings: string[] = []

  /** `place` is where a file sets the variable, such as `line 3 of .env`. */
  found(name: string, place: string): void {
    this.#places.set(name, place)
  }

  /** `reason` says what is wrong and how to fix it. Only the first problem of a variable is kept. */
  add(name: string, value: unknown, reason: string): void {
    const place = this.#places.get(name)
    const where = place === undefined || value === undefined ? '' : ` in ${place}`
    if (!this.#byName.has(name)) this.#byName.set(name, `${name}${show(name, value)}${where} ${reason}`)
  }

  /** A sentence about something that does not prevent the start. It may explain a problem. */
  warn(sentence: string): void {
    this.#warnings.push(sentence)
  }

  get warnings(): readonly string[] {
    return this.#warnings
  }

  /** All problems in one line. */
  error(): FatalError {
    return new FatalError(exitCodes.configuration, [...this.#byName.values(), ...this.#warnings].join('; '))
  }

  /** Throws FatalError `configuration` unless no problem was added. */
  throwIfAny(): void {
    if (this.#byName.size > 0) throw this.error()
  }
}

function show(name: string, value: unknown): string {
  if (value === undefined) return ''
  if (secretNames.some((secret) => name === secret)) return ' (value not shown)'
  // A URL may contain a password, and the query of a webhook a token. JSON escapes line breaks.
  const shown = name === 'APP_WEBHOOK_URL' ? String(value).replace(/\?.*/s, '?***') : String(value)
  const text = shown.replace(/\/\/[^/@\s]*@/g, '//***@')
  return `=${JSON.stringify(text.length > maxShownLength ? `${text.slice(0, maxShownLength)}…` : text)}`
}
