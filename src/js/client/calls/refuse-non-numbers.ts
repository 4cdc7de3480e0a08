// Refuses NaN, Infinity and invalid dates in options and settings. JSON writes them as null, which means "no limit" or
// "the default". So `Number(process.env.UNSET)` would otherwise change a setting without a word.

import { inspect, types } from 'node:util'

/** For these, Infinity means what it says: no limit. */
const unlimited: ReadonlySet<string> = new Set([
  ...['timeoutMs', 'graceMs', 'wait', 'maxBodyBytes'],
  ...['concurrency', 'rate', 'groupRate', 'maxWaiting', 'maxBytes', 'maxResults', 'maxFailed'],
])
/** These hold the application's own values, which follow the rules of JSON. */
const payloads: ReadonlySet<string> = new Set(['data', 'value', 'result', 'command'])

/** Checks the fields of one object. `name` is the function that was called. */
export function refuseNonNumbers(name: string, fields: object | undefined): void {
  for (const field in fields) {
    const value: unknown = fields[field as keyof object]
    if (payloads.has(field) || isUsable(field, value)) continue
    const wanted = types.isDate(value) ? 'a valid date' : 'a finite number'
    throw new TypeError(`Cannot call ${name} with \`${field}: ${inspect(value)}\`: give ${wanted}, or leave it out`)
  }
}

function isUsable(field: string, value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value) || (value > 0 && unlimited.has(field))
  // The sidecar reads this size, which may be a text such as `200MiB`.
  if (field === 'maxBytes' && typeof value === 'string') return true
  // The client calculates with these itself, so a text such as `30s` would become NaN.
  if (typeof value === 'string')
    return !(field.endsWith('Ms') || field.endsWith('Bytes')) || !Number.isNaN(Number(value))
  return !types.isDate(value) || !Number.isNaN(value.getTime())
}
