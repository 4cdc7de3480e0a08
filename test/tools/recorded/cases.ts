// Each archive in cases/ holds what one earlier release has left in a special case. cases/README.md lists them.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { type ClusterOptions, ClusterProcesses } from '../../../scripts/harness/processes.ts'
import { unpack } from './archive.ts'

/** Unpacks the archive into the directory of a cluster, so its `n1/` is the first node's. Starts no node. */
export async function prepareCase(t: TestContext, name: string, options: Partial<ClusterOptions> = {}) {
  const cluster = await ClusterProcesses.prepare({ size: 1, ...options })
  t.after(() => cluster.close())
  await unpack(new URL(`cases/${name}.tar.br`, import.meta.url), cluster.directory)
  return cluster
}

/** What the earlier release has answered while it wrote the files. */
export async function factsOf<Facts>({ directory }: ClusterProcesses): Promise<Facts> {
  return JSON.parse(await readFile(join(directory, 'facts.json'), 'utf8'))
}
