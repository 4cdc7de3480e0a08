// A test that repeats one scenario runs a few of its variants in CI, and all of them in the soak. `npm test -- --soak`
// runs each test file that imports this one.

import { test } from 'node:test'

/** Returns the first value, or the second one in the soak. */
export function orInSoak<Value>(inCi: Value, inSoak: Value): Value {
  return process.env.ALL_VARIANTS === 'true' ? inSoak : inCi
}

/** Declares a test that only the soak runs. No later test may depend on it. */
export const soakTest: (...given: Parameters<typeof test>) => void = orInSoak(() => {}, test)
