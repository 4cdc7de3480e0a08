// The seed of all random tests. It is fixed, so that `npm test` gives the same result every time.
// `.ci/run soak` sets TEST_SEED to a fresh number, so that each of its runs tries new cases.

const given = process.env.TEST_SEED?.trim() || '1'
if (!/^\d{1,9}$/.test(given)) throw new Error(`TEST_SEED is "${given}". Set it to a whole number of at most 9 digits.`)

export const testSeed = Number(given)
