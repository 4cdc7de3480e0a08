// Keeps two runs of `snapshot` from writing the same temporary files.

import lockfile from 'proper-lockfile'
import { hasCode } from '../../server/base/errors.ts'

/** The lock of a killed run counts this long. */
const staleMs = 10_000

/** Resolves with the function that releases the lock at `path`. Rejects with ELOCKED if another run keeps it. */
export async function lockBackups(path: string, patienceMs = staleMs + 2000): Promise<() => Promise<void>> {
  const retries = { retries: patienceMs / 500, factor: 1, minTimeout: 500 }
  const options = { lockfilePath: path, stale: staleMs, realpath: false, onCompromised: () => {} }
  // The library would retry every error, such as a missing directory.
  const release = await lockfile.lock(path, options).catch((error: unknown) => {
    if (hasCode(error, 'ELOCKED')) return lockfile.lock(path, { ...options, retries })
    throw error
  })
  return () => release().catch(() => {})
}
