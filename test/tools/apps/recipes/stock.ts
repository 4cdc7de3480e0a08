// Installs the example for SQLite, docs/examples/stock.mjs, beside the nodes of a cluster.

import assert from 'node:assert/strict'
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { project } from '../../../../scripts/build/compile.ts'
import type { RecipeCluster } from './recipe-cluster.ts'

export const stockCommand = [process.execPath, 'stock.mjs'] as const

/** Applications that start afterwards run this version. The example itself has version 2. */
export async function installStock({ processes: { directory } }: RecipeCluster, version = 2): Promise<void> {
  const code = await readFile(join(project, 'docs/examples/stock.mjs'), 'utf8')
  assert.ok(code.includes('version: migrations.length'))
  await writeFile(join(directory, 'stock.mjs'), code.replace('version: migrations.length', `version: ${version}`))
  if (await mkdir(join(directory, 'node_modules'), { recursive: true }))
    await symlink(project, join(directory, 'node_modules/raft-sidecar'))
}

export function fileOf({ processes }: RecipeCluster, id: string): string {
  return join(processes.directory, `stock-${id}.db`)
}
