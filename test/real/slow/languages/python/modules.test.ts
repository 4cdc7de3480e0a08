// The tests of the client for Python that need a library or a later Python. CI also runs them on the newest releases.

import { describe } from 'node:test'
import { whyNoPython } from '../../../../tools/apps/service-process.ts'
import { testClasses } from './classes.ts'

describe('the package for Python, with other modules', { concurrency: 3, skip: whyNoPython() }, () => {
  testClasses({ needModules: true })
})
