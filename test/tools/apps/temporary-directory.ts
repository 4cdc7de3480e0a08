// A directory that is removed after the test.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'

export async function temporaryDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-apps-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  return directory
}
