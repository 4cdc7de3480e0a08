// fast-check with the seed of the tests. Without it, fast-check would draw a new seed for each property.

import { configureGlobal } from 'fast-check'
import { testSeed } from '../../scripts/harness/test-seed.ts'

configureGlobal({ seed: testSeed })

export * as fc from 'fast-check'
