// The version of an application's rules, as the hooks and the client accept it.

const maxVersion = 2 ** 31 - 1

/** Completes "give …" in an error message. */
export const versionRange = `an integer from 1 to ${maxVersion}`

export function isVersion(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= maxVersion
}
