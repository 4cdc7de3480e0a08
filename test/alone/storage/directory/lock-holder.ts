// A separate process that locks the given directory, prints the outcome, and holds the lock until it is killed.

import { FatalError } from '../../../../src/server/base/errors.ts'
import { lockDirectory } from '../../../../src/server/storage/directory/directory-lock.ts'

const directory = process.argv[2] as string
try {
  await lockDirectory(directory, () => process.stdout.write('compromised\n'))
  process.stdout.write('locked\n')
  setInterval(() => {}, 1_000_000)
} catch (error) {
  process.stdout.write(
    error instanceof FatalError ? `refused ${error.exitCode} ${error.message}\n` : `failed ${error}\n`,
  )
}
