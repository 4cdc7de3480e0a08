// Collects the input of the proofs: the state of each machine, the logs of the workers, and new digests of the files.

import { createHash } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { createClient } from '../../src/js/client/client.ts'
import type { Machine } from './cluster.ts'
import { getJson } from './http.ts'
import type { Evidence, NodeHistory, Task } from './proofs.ts'

interface Page {
  readonly jobs: readonly Task[]
  readonly next: string | null
}

const timeoutMs = 10_000

export async function historyOf({ id, apiUrl, appUrl }: Machine): Promise<NodeHistory> {
  const catalog = await getJson<{ readonly version: number }>(`${appUrl}/catalog`, timeoutMs)
  if (catalog === null) throw new Error(`The application of ${id} did not return its catalog`)
  const tasks: Task[] = []
  for (let after: string | null = ''; after !== null;) {
    const page: Page | null = await getJson(`${apiUrl}/v1/jobs/files?limit=1000${after}`, timeoutMs)
    if (page === null) throw new Error(`The sidecar of ${id} did not return its jobs`)
    tasks.push(...page.jobs)
    after = page.next && `&after=${page.next}`
  }
  return { node: id, version: catalog.version, digest: sha256(JSON.stringify([catalog, tasks])), tasks }
}

/** The sidecars ask every application for the digest of its whole state, at one index of the log. */
export async function comparisonAt({ apiUrl }: Machine): Promise<Evidence['comparison']> {
  const raft = createClient({ url: apiUrl })
  return await raft.compareInstances({ timeoutMs }).finally(() => raft.close())
}

/** Tokens by the id of their task. They come from the logs, because a killed worker cannot be asked. */
export async function runsIn(logFiles: readonly string[]): Promise<Map<string, readonly number[]>> {
  const runs = new Map<string, readonly number[]>()
  for (const file of logFiles) {
    for (const [, id = '', token] of (await readFile(file, 'utf8')).matchAll(/^Started (\S+) with token (\d+)$/gm))
      runs.set(id, [...(runs.get(id) ?? []), Number(token)])
  }
  return runs
}

/** Digests by path. Null for a file that was changed or removed after `sinceMs`. */
export async function digestsOf(
  folder: string,
  paths: Iterable<string>,
  sinceMs: number,
): Promise<Map<string, string | null>> {
  const digests = new Map<string, string | null>()
  for (const path of new Set(paths)) digests.set(path, await digestUnlessChanged(join(folder, path), sinceMs))
  return digests
}

async function digestUnlessChanged(file: string, sinceMs: number): Promise<string | null> {
  try {
    const digest = sha256(await readFile(file))
    const { ctimeMs } = await stat(file)
    return ctimeMs >= sinceMs ? null : digest
  } catch {
    return null
  }
}

function sha256(content: string | Uint8Array): string {
  return createHash('sha256').update(content).digest('hex')
}
