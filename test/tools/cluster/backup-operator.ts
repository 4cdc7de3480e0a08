// Runs the command line in this process, beside real nodes, and looks at a backup directory.

import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { ClusterProcesses, SidecarProcess } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { newestVersion } from '../../../src/common/cluster-version.ts'
import { loadDirectoryConfig } from '../../../src/server/config/config.ts'
import { runAt } from '../cli/command-line.ts'

export function run({ env, apiUrl, dataDir }: SidecarProcess, ...words: readonly string[]) {
  return runAt(apiUrl, words, { directoryConfig: async () => loadDirectoryConfig(env, dirname(dataDir)) })
}

/** Returns the standard output. */
export async function succeed(node: SidecarProcess, ...words: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await run(node, ...words)
  assert.equal(exitCode, 0, stdout + stderr)
  return stdout
}

/** Waits until the node takes reports of backups. */
export async function ready(cluster: ClusterProcesses, id: string): Promise<void> {
  await until('the newest version', async () => (await cluster.status(id))?.clusterVersion === newestVersion)
  await cluster.caughtUp(id)
}

/** The settings for a node whose clock is wrong by this much. */
export function movedClock(byMs: number) {
  const program = `const { now } = Date; Date.now = () => now() + ${byMs}`
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(program)}` }
}

export async function namesIn(directory: string, ending: '.snapshot' | '.log'): Promise<string[]> {
  return (await readdir(directory)).filter((name) => name.endsWith(ending)).sort()
}

/** The first and the last entry of the log files. Fails unless each file begins with the end of the one before it. */
export async function unbrokenSpan(directory: string): Promise<{ first: number; last: number }> {
  const files = (await namesIn(directory, '.log')).map((name) => name.slice(0, -4).split('-').map(Number))
  assert.deepEqual(
    files.slice(1).map(([first]) => first),
    files.slice(0, -1).map(([, last]) => last),
  )
  return { first: files[0]?.[0] ?? 0, last: files.at(-1)?.[1] ?? 0 }
}
