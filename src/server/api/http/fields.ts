// Durations, times and names, as queries and bodies give them. Each function throws a Refusal that says what is
// expected.

import { Type } from 'typebox'
import { exactDuration, readDurationMs } from '../../../common/duration.ts'
import { parseSizeBytes } from '../../../common/size.ts'
import { isPlainName } from '../../store/commands/fields.ts'
import { limits } from '../../store/commands/limits.ts'
import { quoted } from '../bodies/exact-body.ts'
import { type Refusal, wrongValue } from './problem.ts'

/** Returns the schema of a field that holds a duration, such as `30s`. */
export function Duration(description: string) {
  return Type.String({ description: `${description}. A number with ms, s, m, h or d`, examples: ['30s'] })
}

/** Returns the schema of a field that holds a time in ISO 8601. */
export function Time(description: string) {
  return Type.String({ description: `${description}. ISO 8601, with a time zone`, examples: ['2027-01-31T03:00:00Z'] })
}

/** Parses a duration such as `30s` into milliseconds. `name` is the field that a refusal names. */
export function durationOf(name: string, text: string, minimumMs = 0): number {
  const sumMs = readDurationMs(text)
  if (Number.isNaN(sumMs)) throw wrong(name, text, 'give a number with ms, s, m, h or d, such as 30s')
  if (sumMs >= minimumMs && sumMs <= limits.durationMs) return Math.round(sumMs)
  throw wrong(name, text, `give ${exactDuration(minimumMs)} to ${exactDuration(limits.durationMs)}`)
}

/**
 * Parses an ISO 8601 time into Unix milliseconds. The zone is required, because the nodes may be in different zones. A
 * space counts as the zone's plus sign, because an unescaped plus in a query arrives as a space.
 */
export function timeOf(name: string, text: string): number {
  const form = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:[.,]\d{1,9})?)?) ?(?:Z|([-+ ])(\d\d):?(\d\d)?)$/i
  const [, date = '', time = '', sign, hours = '00', minutes = '00'] = form.exec(text.trim()) ?? []
  const unixMs = Date.parse(`${date}T${time.replace(',', '.')}${sign === '-' ? '-' : '+'}${hours}:${minutes}`)
  // Compare the date too, because Date.parse accepts 30 February as a day in March.
  if (unixMs > 0 && unixMs <= limits.unixMs && new Date(date).toJSON()?.startsWith(date)) return unixMs
  throw wrong(name, text, 'give a time after 1970 with its zone, such as 2027-01-31T03:00:00Z')
}

/**
 * The last time that was formatted, as a cache. Formatting is slow, and jobs that were added together share their time.
 */
let lastTime = { unixMs: Number.NaN, text: '' }

/** Formats Unix milliseconds as an ISO 8601 time in UTC. */
export function timeText(unixMs: number): string {
  if (unixMs !== lastTime.unixMs) lastTime = { unixMs, text: new Date(Math.min(unixMs, limits.unixMs)).toISOString() }
  return lastTime.text
}

/** Parses a rate such as `100/1m` or `100/m`. */
export function rateOf(name: string, text: string): { readonly jobs: number; readonly perMs: number } {
  const [, digits, period = ''] = /^(\d{1,9}) ?\/ ?(.+)$/.exec(text.trim()) ?? []
  const jobs = Number(digits)
  if (jobs >= 1 && jobs <= limits.rate) return { jobs, perMs: durationOf(name, period.replace(/^(?=\D)/, '1'), 1) }
  throw wrong(name, text, `give 1 to ${limits.rate} jobs and a period, such as 100/1m`)
}

/** Parses a size such as `200MiB` into bytes. `name` is the field that a refusal names. */
export function sizeOf(name: string, text: string): number {
  const sizeBytes = parseSizeBytes(text.trim().replace(/(?<=\d) /, '')) ?? 0
  if (sizeBytes >= 1 && Number.isSafeInteger(sizeBytes)) return sizeBytes
  throw wrong(name, text, 'give a whole number of bytes, KiB, MiB or GiB, such as 200MiB')
}

/** Parses a whole number from `least` to `most`. `name` is the field that a refusal names. */
export function integerOf(name: string, text: string, least: number, most: number): number {
  const number = /^[-+]?\d{1,16}$/.test(text.trim()) ? Number(text) : Number.NaN
  if (number >= least && number <= most) return number
  throw wrong(name, text, `give a whole number from ${least} to ${most}`)
}

/** Returns `text` if it is valid as an id, or as the name of a lock or a group. Otherwise throws Refusal. */
export function nameOf(name: string, text: string): string {
  // Refuse a stray CR or byte order mark. A script saved on Windows would otherwise take a different lock.
  if (/^\uFEFF|\r\n?$/.test(text)) throw wrong(name, text, 'remove the line end or the byte order mark from it')
  if (text.length > 0 && text.length <= limits.nameLength && text.isWellFormed()) return text
  throw wrong(name, text, `give 1 to ${limits.nameLength} complete characters`)
}

/** Returns `text` if it has only ASCII letters, digits and `_.:-`, as a queue's name does. Otherwise throws Refusal. */
export function plainNameOf(name: string, text: string): string {
  if (isPlainName(text)) return text
  throw wrong(name, text, 'give 1 to 100 ASCII letters, digits and _ . : -, and begin with a letter or a digit')
}

/** Returns `text` if it is a valid name for a queue. Otherwise throws Refusal. */
export function queueNameOf(text: string, name = 'queue'): string {
  if (text === 'finish') throw wrong(name, text, 'choose another name, because POST /v1/jobs/finish finishes jobs')
  return plainNameOf(name, text)
}

/** Returns the refusal of a field's value. `wanted` tells the client what to give instead. */
function wrong(name: string, text: string, wanted: string): Refusal {
  return wrongValue(name, `\`${name}\` is ${quoted(text)}: ${wanted}.`)
}
