// JSON as people type and read it: 1.10 stays 1.10, and 1234e56 stays 1234e56.

import { createJson } from '../js/client/exact-json.ts'

/** A number that JavaScript would write in another way. */
class NumberText {
  readonly digits: string

  constructor(digits: string) {
    this.digits = digits
  }
}

export const losslessJson = createJson(
  (digits) => (String(Number(digits)) === digits ? undefined : new NumberText(digits)),
  (value) => (value instanceof NumberText ? value.digits : undefined),
)

export function toJson(value: unknown): string {
  return losslessJson.stringify(value) ?? 'null'
}
