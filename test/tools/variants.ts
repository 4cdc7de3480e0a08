// A test that repeats one scenario runs a few of its variants in CI, and all of them in the soak. `npm test -- --soak`
// runs each test file that imports this one.

import { type TestFn, type TestOptions, test } from 'node:test'

export const isSoak = process.env.ALL_VARIANTS === 'true'

/** Returns the first value, or the second one in the soak. */
export function orInSoak<Value>(inCi: Value, inSoak: Value): Value {
  return isSoak ? inSoak : inCi
}

interface DeclareTest {
  (title: string, run: TestFn): void
  (title: string, options: TestOptions, run: TestFn): void
}

/** Declares a test that only the soak runs. No later test may depend on it. */
export const soakTest = orInSoak<DeclareTest>(() => {}, test)
