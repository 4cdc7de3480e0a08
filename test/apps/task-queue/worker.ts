// Leases tasks in batches, processes them, and reports each result under its lease. A late result is refused.

import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { resolve, sep } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Client, SidecarError } from '../../../src/client/client.ts'
import type { Answer, Command, Queue } from './queue.ts'

type Worker = { readonly name: string; readonly folder: string; readonly leaseMs: number }

export async function work(worker: Worker, queue: () => Queue, sidecar: Client, signal: AbortSignal) {
  const { name, folder, leaseMs } = worker
  // An answer after the end of the lease is useless, because the task can be leased again.
  const propose = (command: Command) => sidecar.propose<Answer>(command, { timeoutMs: leaseMs, signal })
  while (!signal.aborted) {
    try {
      const isIdle = queue().free(Date.now()).length === 0
      const { tasks = [] } = isIdle ? {} : (await propose({ op: 'lease', worker: name, leaseMs, max: 16 })).result
      const reports = tasks.map(async ({ id, leaseId, path }) => {
        return await propose({ op: 'complete', id, leaseId, result: await digestOf(folder, path) })
      })
      await Promise.all(tasks.length === 0 ? [sleep(100)] : reports)
    } catch (error) {
      if (!(error instanceof SidecarError || signal.aborted)) throw error
      await sleep(100) // Calls fail immediately while the sidecar is down.
    }
  }
}

async function digestOf(folder: string, path: string): Promise<string> {
  const file = resolve(folder, path)
  if (!file.startsWith(resolve(folder) + sep)) return 'unreadable: outside the folder'
  return await fileDigest(file).catch((error: Error) => `unreadable: ${error.message}`)
}

export async function fileDigest(file: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(file)) hash.update(chunk)
  return hash.digest('hex')
}
