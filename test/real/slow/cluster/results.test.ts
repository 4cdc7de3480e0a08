// What an application answers reaches every caller character for character.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { after, before, it } from 'node:test'
import { type ApplicationCluster, type Place, startCluster } from '../../../../scripts/harness/application-cluster.ts'
import type { SidecarProcess } from '../../../../scripts/harness/processes.ts'

/** A parser in JavaScript would change each of these numbers. */
const result = '{"id":12345678901234567890,"price": 1.10,"most":1e400,"least":-0.0}'

/** An application without a library, which only counts its position. */
function application({ port }: Place) {
  let position = 0
  const server = createServer(async (request, response) => {
    const chunks: Buffer[] = []
    for await (const chunk of request) chunks.push(chunk as Buffer)
    const path = `${request.method} ${request.url}`
    if (path === 'GET /raft/position') response.end(`{"position":${position}}`)
    else if (path === 'POST /raft/snapshot') response.setHeader('raft-position', position).end('state')
    else if (path === 'PUT /raft/snapshot') {
      position = Number(request.headers['raft-position'])
      response.writeHead(204).end()
    } else if (path === 'POST /raft/apply') {
      const { commands } = JSON.parse(Buffer.concat(chunks).toString()) as { commands: { index: number }[] }
      position = commands.at(-1)?.index ?? position
      response.end(`{"results":[${commands.map(() => result).join(',')}]}`)
    } else response.writeHead(404).end()
  })
  return {
    start: () => once(server.listen(port, '127.0.0.1'), 'listening'),
    stop: () => server.close().closeAllConnections(),
  }
}

let cluster: ApplicationCluster

before(async () => {
  cluster = await startCluster({ application })
})
after(() => cluster.close())

async function propose({ apiUrl }: SidecarProcess, path: string, type: string, body: string): Promise<string> {
  const headers = { 'content-type': type, 'idempotency-key': `key of ${path}`.replaceAll(' ', '-') }
  const response = await fetch(`${apiUrl}/v1/${path}?timeout=60s`, { method: 'POST', headers, body })
  const text = await response.text()
  assert.equal(response.status, 200, text)
  return text
}

it('numbers keep their digits in first and repeated answers, on every node, and after all nodes were killed', async () => {
  const everywhere = async () => {
    for (const sidecar of cluster.processes.sidecars) {
      const one = await propose(sidecar, 'commands', 'application/json', '1')
      assert.ok(one.includes(`"result":${result}`), one)
      const batch = await propose(sidecar, 'commands/batch', 'application/x-ndjson', '1\n2\n')
      assert.equal(batch.split(`"result":${result}`).length, 3, batch)
    }
  }
  await everywhere()
  for (const { apiUrl } of cluster.processes.sidecars) {
    const taken = await fetch(`${apiUrl}/v1/snapshot`, { method: 'POST' })
    assert.equal(taken.status, 200, await taken.text())
  }
  await Promise.all(cluster.processes.sidecars.map(({ id }) => cluster.processes.kill(id)))
  for (const { id } of cluster.processes.sidecars) cluster.processes.start(id)
  await cluster.processes.serve()
  await everywhere()
})
