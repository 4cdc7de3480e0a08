// Host names that move, or have two addresses. Each scene runs in its own network, with its own name server.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, it, type TestContext } from 'node:test'
import { namespaces, needs } from '../../../faults/site/needs.ts'

process.env.PATH += ':/usr/sbin:/sbin'

async function play(t: TestContext, scene: string): Promise<void> {
  const { NODE_TEST_CONTEXT: _, ...env } = process.env
  const program = [process.execPath, '--import', 'tsx', '--test-force-exit', join(import.meta.dirname, scene)]
  const child = spawn('unshare', [...namespaces, ...program], { env })
  t.after(() => child.kill('SIGKILL'))
  const [output, errors, [exitCode]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')])
  assert.equal(exitCode, 0, output + errors)
}

describe('nodes and clients', { concurrency: true }, () => {
  it('follow a name that moves, and outlast its name server', { skip: needs.namespaces() }, (t) => play(t, 'moving.ts'))

  it('reach a host with two addresses over a slow link', { skip: needs.tun() }, (t) => play(t, 'distant.ts'))
})
