// Collects everything that is wrong with the settings. The start then fails with one line, which never contains the
// value of a secret.

import { exitCodes, FatalError } from '../base/errors.ts'
import { secretNames } from './settings.ts'
import { shownListenerUrl, shownUrl } from './urls.ts'

const maxShownLength = 120

/** Where files give settings their values, such as `{ ZONE: 'line 3 of .env' }`. */
export type SettingPlaces = Readonly<Record<string, string>>

export class SettingProblems {
  readonly #byName = new Map<string, string>()
  readonly #places = new Map<string, string>()
  readonly #warnings: string[] = []

  /** `place` is where a file sets the variable, such as `line 3 of .env`. */
  found(name: string, place: string): void {
    this.#places.set(name, place)
  }

  /** `reason` says what is wrong and how to fix it. Only the first problem of a variable is kept. */
  add(name: string, value: unknown, reason: string): void {
    if (this.#byName.has(name)) return
    const { [name]: place, ...others } = this.places
    const where = place === undefined ? '' : ` in ${place}`
    this.#byName.set(name, `${name}${show(name, value)}${where} ${withPlaces(reason, others)}`)
  }

  get places(): SettingPlaces {
    return Object.fromEntries(this.#places)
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

/** Adds the file of each setting that the message names. */
export function withPlaces(message: string, places: SettingPlaces): string {
  const words = message.split(/\W+/)
  const named = Object.entries(places).filter(([name]) => words.includes(name))
  if (named.length === 0) return message
  return `${message} (${named.map(([name, place]) => `${name} is set in ${place}`).join(', ')})`
}

function show(name: string, value: unknown): string {
  if (value === undefined) return ''
  if (secretNames.some((secret) => name === secret)) return ' (value not shown)'
  const text = withoutSecrets(name, String(value))
  // JSON escapes line breaks.
  return `=${JSON.stringify(text.length > maxShownLength ? `${text.slice(0, maxShownLength)}…` : text)}`
}

function withoutSecrets(name: string, value: string): string {
  if (name === 'APP_WEBHOOK_URL') return shownListenerUrl(value)
  // After a lost line break, a value includes the next setting.
  const own = value.replace(/(APP_WEBHOOK_URL|APP_HEADERS)=.*/s, '$1=***')
  return name.endsWith('_URL') ? shownUrl(own) : own.replace(/\/\/.*@/s, '//***@')
}
