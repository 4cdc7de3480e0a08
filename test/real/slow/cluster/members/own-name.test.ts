// Debian maps a machine's own name to 127.0.1.1 in /etc/hosts. A node whose name is in MEMBERS must accept other
// machines all the same.

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { newPeerSecret } from '../../../../../src/server/config/config.ts'

/** Gives a process its own /etc/hosts. */
const withHosts = ['--map-root-user', '--mount', 'sh', '-c', 'mount --bind "$0" /etc/hosts && exec "$@"'] as const
const isPossible = spawnSync('unshare', [...withHosts, '/etc/hosts', 'true']).status === 0

async function accepts(host: string, port: number): Promise<boolean> {
  const socket = connect({ host, port })
  const isOpen = await once(socket, 'connect').then(
    () => true,
    () => false,
  )
  socket.destroy()
  return isOpen
}

const skip = isPossible ? false : 'this user may not mount a file'

describe('a node whose name is in MEMBERS, on a machine that maps this name to 127.0.1.1', { skip }, () => {
  async function start(t: TestContext, others: string): Promise<number> {
    const cluster = await ClusterProcesses.prepare({ size: 1 })
    const { env, peerAddress } = cluster.get('n1')
    const port = Number(peerAddress.split(':')[1])
    const hosts = join(cluster.directory, 'hosts')
    await writeFile(hosts, '127.0.0.1 localhost\n127.0.1.1 machine.example machine\n127.0.1.2 neighbour\n')
    const MEMBERS = `n1=machine:${port}${others}`
    const named = { ...env, MEMBERS, PEER_LISTEN: '', PEER_SECRET: newPeerSecret() }
    const child = spawn('unshare', [...withHosts, hosts, process.execPath, sidecarProgram, 'run'], { env: named })
    t.after(async () => {
      if (child.kill('SIGKILL')) await once(child, 'exit')
      await cluster.close()
    })
    await until('the node to accept peers on 127.0.1.1', () => accepts('127.0.1.1', port))
    return port
  }

  it('accepts peers on all addresses', async (t) => {
    assert.equal(await accepts('127.0.0.1', await start(t, '')), true)
  })

  it('accepts peers only there when the other nodes are on the same machine', async (t) => {
    assert.equal(await accepts('127.0.0.1', await start(t, ',n2=neighbour:4000')), false)
  })
})
