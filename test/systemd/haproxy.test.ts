// HAProxy accepts the example configuration, and keeps users from the hooks. test/cluster/applications.test.ts checks
// that it routes writes to the leader.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { promisify } from 'node:util'
import { until } from '../../scripts/harness/until.ts'
import { temporaryDirectory } from '../apps/temporary-directory.ts'
import { exampleUrl, Haproxy, whyNoHaproxy } from '../cluster/kit/haproxy.ts'

const run = promisify(execFile)
const missing = whyNoHaproxy()

async function check(text: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-haproxy-'))
  try {
    const file = join(directory, 'haproxy.cfg')
    await writeFile(file, text)
    const { stdout, stderr } = await run('haproxy', ['-c', '-f', file])
    return `${stdout}${stderr}`.trim()
  } finally {
    await rm(directory, { recursive: true })
  }
}

describe('the example for HAProxy', { skip: missing }, () => {
  it('is valid, without a warning', async () => {
    assert.equal(await check(await readFile(exampleUrl, 'utf8')), 'Configuration file is valid')
  })

  it('fails the same check when it contains an unknown keyword', async () => {
    const text = (await readFile(exampleUrl, 'utf8')).replace('option redispatch', 'option redispach')
    await assert.rejects(check(text), /redispach/)
  })

  it('forwards no spelling of the path of the hooks, and forwards similar paths', async (t) => {
    const forwarded: unknown[] = []
    const server = createServer(({ method, url }, response) => {
      if (method === 'POST') forwarded.push(url)
      response.end()
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.after(() => server.close())
    const { port } = server.address() as AddressInfo
    const all = Array(3).fill({ application: { port }, statusPort: port })
    const haproxy = await Haproxy.start({ cluster: { directory: await temporaryDirectory(t) }, all })
    t.after(() => haproxy.stop())
    async function statusOf(path: string): Promise<number> {
      const [response] = await once(request(haproxy.url, { method: 'POST', path, agent: false }).end(), 'response')
      return response.resume().statusCode
    }

    const plain = ['/raft', '//raft', '/RAFT', '/raft;a', `${haproxy.url}/raft`]
    const encoded = ['/%72aft', '/r%41f%74', '/%2fraft%2F', '/a/%2e%2e/raft']
    const indirect = ['/./raft', '/a/../raft', '/a\\..\\raft\\', '/index.php/raft']
    for (const base of [...plain, ...encoded, ...indirect])
      for (const path of [base, `${base}?a=%`, `${base}/snapshot`]) assert.equal(await statusOf(path), 403, path)
    for (const path of ['/raft/%zz/snapshot', '/%00/../raft/snapshot', 'raft/snapshot', '*/raft/snapshot'])
      assert.ok([400, 403].includes(await statusOf(path)), path)
    const similar = ['/', '/draft/apply', '/rafting', '/raft.png', '/a%20b/100%25', '/search?for=/raft/&off=5%']
    for (const path of similar) await until(`${path} to be forwarded`, async () => (await statusOf(path)) === 200)
    assert.deepEqual(forwarded, similar)
  })
})
