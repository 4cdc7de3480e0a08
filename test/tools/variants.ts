// A test that repeats one scenario runs a few of its variants in CI, and all of them in the soak. For that, the test
// has a twin in a folder named `soak`, which imports `all-variants.ts`, and then the test.

/** Returns the first value, or the second one in the soak. */
export function orInSoak<Value>(inCi: Value, inSoak: Value): Value {
  return process.env.ALL_VARIANTS === 'true' ? inSoak : inCi
}
