// The store of the previous release, compiled from the history of this repository. It needs only the source, so
// this takes a fraction of the time of a whole build.

import { mkdtemp, rm } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { build } from 'esbuild'
import { commitOfRelease, extract, previousRelease } from '../../../scripts/harness/previous-release.ts'
import type { Store } from '../../../src/server/store/store.ts'

export type ReleasedStore = Pick<Store, 'apply' | 'isDue' | 'sizeBytes'>

/** The two functions of the release's own store-kit.ts that a comparison needs. */
export interface ReleasedKit {
  newStore(): ReleasedStore
  textOf(store: ReleasedStore): Promise<string>
}

/** These are the paths within that release. */
const kit = 'test/tools/store/store-kit.ts'
const sources = [kit, 'test/tools/entries.ts', 'src', 'package.json']

export async function loadReleasedKit(): Promise<ReleasedKit> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-released-store-'))
  try {
    await extract(commitOfRelease(previousRelease), directory, sources)
    const outfile = join(directory, 'kit.cjs')
    await build({ entryPoints: [join(directory, kit)], outfile, bundle: true, platform: 'node', logLevel: 'error' })
    return createRequire(outfile)(outfile)
  } finally {
    await rm(directory, { recursive: true })
  }
}
