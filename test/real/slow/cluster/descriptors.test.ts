// Idle connections use file descriptors, and the log needs some to open its segments.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { connect, type Socket } from 'node:net'
import { afterEach, it } from 'node:test'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'

const skip = spawnSync('prlimit', ['--version']).status === 0 ? false : 'needs prlimit, which Linux has'
const descriptors = 200

let cluster: ClusterProcesses
const sockets: Socket[] = []

afterEach(async () => {
  for (const socket of sockets) socket.destroy()
  await cluster.close()
})

it('idle connections do not stop the log from opening a segment, or /readyz from answering', { skip }, async () => {
  const [statusPort = 0] = await freePorts(1)
  const env = { SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '16KiB', STATUS_LISTEN: `127.0.0.1:${statusPort}` }
  cluster = await ClusterProcesses.start({ size: 1, env: () => env })
  const { apiUrl, apiPort, child } = await cluster.leader()
  execFileSync('prlimit', ['--pid', String(child?.pid), `--nofile=${descriptors}:${descriptors}`])
  for (const port of [statusPort, apiPort]) {
    await Promise.all(Array.from({ length: descriptors }, () => opened(port)))
  }
  const init = { method: 'PUT', body: 'x'.repeat(15_000) }
  for (let written = 0; written < 20; written++) {
    // An idle connection that the client keeps may be closed just as the client uses it again.
    await until('a write to succeed', async () => {
      const answer = await fetch(`${apiUrl}/v1/kv/k`, init).catch(() => null)
      return answer?.status === 200
    })
  }
  await until('the monitor to get its answer', async () => {
    const answer = await fetch(`http://127.0.0.1:${statusPort}/readyz`).catch(() => null)
    return answer?.status === 200
  })
  assert.deepEqual(cluster.surprises, [])
})

/** Opens a connection. Every second one sends an incomplete request. */
function opened(port: number): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => {
      if (sockets.length % 2 === 0) socket.write('GET /livez HTTP/1.1\r\n')
      resolve()
    })
    socket.on('error', () => resolve())
    sockets.push(socket)
  })
}
