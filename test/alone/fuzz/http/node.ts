// A real node whose API gets generated input, and the proof that it still works.

import { rmSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { runSidecar } from '../../../../src/server/sidecar/sidecar.ts'

/** Starts the node in this process, so that the process ends if the node does. */
export async function startNode(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-fuzz-'))
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
  const [peerPort, apiPort] = await freePorts(2)
  Object.assign(process.env, {
    NODE_ID: 'n1',
    MEMBERS: `n1=127.0.0.1:${peerPort}`,
    API_LISTEN: `127.0.0.1:${apiPort}`,
    DATA_DIR: directory,
    SEGMENT_BYTES: '1MiB',
    DISK_RESERVE_BYTES: '0',
    MAX_COMMAND_BYTES: '64KiB',
    SNAPSHOT_THRESHOLD: '1000',
    MAX_LOG_ENTRIES: '1000',
    LOG_LEVEL: 'error',
  })
  await runSidecar()
  return `http://127.0.0.1:${apiPort}`
}

export async function mustStore(url: string, value: number): Promise<void> {
  await until('the node to store a key', async () => {
    const path = `${url}/v1/kv/fuzz-control`
    const init = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: String(value) }
    if (!(await fetch(path, init)).ok) return false
    const item = (await (await fetch(path)).json()) as { readonly value: unknown }
    return item.value === value
  })
}
