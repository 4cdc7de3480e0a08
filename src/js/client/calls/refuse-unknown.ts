// Refuses options that a function does not take. A misspelt `timeoutMs` would otherwise be noticed only in an outage.

import { refuseNonNumbers } from './refuse-non-numbers.ts'

/**
 * Returns the options, or an empty object. It also refuses NaN. `known` is a record instead of a list, so that the
 * compiler finds a missing option.
 */
export function refuseUnknown<Options extends object>(
  name: string,
  options: Options | undefined,
  known: Readonly<Record<keyof Options, unknown>>,
): Options {
  const given = options ?? ({} as Options)
  for (const option of Object.keys(given)) {
    if (!Object.hasOwn(known, option)) {
      const taken = Object.keys(known).join(', ')
      throw new TypeError(`Cannot call ${name} with the option \`${option}\`: it takes ${taken}`)
    }
  }
  refuseNonNumbers(name, given)
  return given
}
