// A sidecar that cannot start prints the reason in one line, without a stack trace, and exits with the code from the
// manual.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { sidecarProgram } from '../../../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'

let cluster: ClusterProcesses

before(async () => {
  cluster = await ClusterProcesses.prepare({ size: 1 })
})
after(() => cluster.close())

interface Ended {
  readonly code: number | null
  readonly stderr: string
  readonly output: string
}

function run(env: Readonly<Record<string, string>>): Promise<Ended> {
  return new Promise((resolve) => {
    const options = { env: { ...env }, timeout: 20_000 }
    execFile(process.execPath, [sidecarProgram, 'run'], options, (error, stdout, stderr) => {
      resolve({
        code: error === null ? 0 : typeof error.code === 'number' ? error.code : null,
        stderr,
        output: stdout + stderr,
      })
    })
  })
}

function assertOneLine(ended: Ended, code: number, ...parts: readonly (string | RegExp)[]): void {
  assert.equal(ended.code, code, ended.output)
  const lines = ended.stderr.trim().split('\n')
  assert.equal(lines.length, 1, ended.stderr)
  for (const part of parts)
    assert.match(lines[0] ?? '', typeof part === 'string' ? new RegExp(part.replaceAll('.', '\\.')) : part)
  assert.doesNotMatch(ended.output, /^ +at /m)
}

describe('a sidecar that cannot start', () => {
  it('names an invalid environment variable and its value (78)', async () => {
    const ended = await run({ ...cluster.get('n1').env, HEARTBEAT_INTERVAL_MS: 'soon' })
    assertOneLine(ended, 78, 'HEARTBEAT_INTERVAL_MS', 'soon')
  })

  it('names a port that is in use (69), for its API and for its peers', async () => {
    const { env, apiPort, peerAddress } = cluster.get('n1')
    for (const [port, name] of [
      [apiPort, 'API_LISTEN'],
      [Number(peerAddress.split(':')[1]), 'PEER_LISTEN'],
    ] as const) {
      const holder = createServer().listen(port, '127.0.0.1')
      await once(holder, 'listening')
      assertOneLine(await run(env), 69, name, String(port))
      holder.close()
      await once(holder, 'close')
    }
  })

  it('asks for MEMBERS when the data directory is empty (78), and does not found a cluster', async () => {
    const { env } = cluster.get('n1')
    const DATA_DIR = join(cluster.directory, 'empty')
    assertOneLine(await run({ ...env, DATA_DIR, MEMBERS: '' }), 78, 'MEMBERS')
    cluster.get('n1').env = { ...env, DATA_DIR }
    cluster.start('n1')
    await cluster.leader()
  })

  it('refuses a data directory that another process uses (75), and that process continues', async () => {
    const { env, child } = cluster.get('n1')
    assertOneLine(await run(env), 75, String(child?.pid))
    assert.equal((await cluster.status('n1'))?.role, 'leader')
  })

  it('refuses the data directory of another cluster or node (65), and leaves it as it is', async () => {
    const { env } = cluster.get('n1')
    await cluster.kill('n1')
    assertOneLine(await run({ ...env, CLUSTER: 'other' }), 65, 'other', 'test')
    const members = (env.MEMBERS ?? '').replace('n1=', 'n9=')
    assertOneLine(await run({ ...env, NODE_ID: 'n9', MEMBERS: members }), 65, 'n9', 'n1')
    cluster.start('n1')
    await cluster.leader()
  })
})
