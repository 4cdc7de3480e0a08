// What an application answers reaches every caller character for character.

import assert from 'node:assert/strict'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, before, it } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../scripts/harness/processes.ts'

/** A parser in JavaScript would change each of these numbers. */
const result = '{"id":12345678901234567890,"price": 1.10,"most":1e400,"least":-0.0}'

/** An application without a library, which only counts its position. */
function startApplication(): Promise<Server> {
  let position = 0
  const server = createServer(async (request, response) => {
    const chunks: Buffer[] = []
    for await (const chunk of request) chunks.push(chunk as Buffer)
    const path = `${request.method} ${request.url}`
    if (path === 'GET /position') response.end(`{"position":${position}}`)
    else if (path === 'POST /snapshot') response.writeHead(200, { 'raft-position': position }).end('state')
    else if (path === 'PUT /snapshot') {
      position = Number(request.headers['raft-position'])
      response.writeHead(204).end()
    } else if (path === 'POST /apply') {
      const { commands } = JSON.parse(Buffer.concat(chunks).toString()) as { commands: { index: number }[] }
      position = commands.at(-1)?.index ?? position
      response.end(`{"results":[${commands.map(() => result).join(',')}]}`)
    } else response.writeHead(404).end()
  })
  return new Promise((resolve) => server.listen(0, '127.0.0.1', () => resolve(server)))
}

let applications: Server[]
let cluster: ClusterProcesses

before(async () => {
  applications = await Promise.all([1, 2, 3].map(startApplication))
  const urlOf = (at: number) => `http://127.0.0.1:${((applications[at] as Server).address() as AddressInfo).port}`
  cluster = await ClusterProcesses.start({ size: 3, env: (_id, at) => ({ APP_URL: urlOf(at) }) })
  await cluster.serve()
})
after(async () => {
  await cluster.close()
  for (const server of applications) {
    server.closeAllConnections()
    server.close()
  }
})

async function propose({ apiUrl }: SidecarProcess, path: string, type: string, body: string): Promise<string> {
  const headers = { 'content-type': type, 'idempotency-key': `key of ${path}`.replaceAll(' ', '-') }
  const response = await fetch(`${apiUrl}/v1/${path}?timeout=60s`, { method: 'POST', headers, body })
  const text = await response.text()
  assert.equal(response.status, 200, text)
  return text
}

it('numbers keep their digits in first and repeated answers, on every node, and after all nodes were killed', async () => {
  const everywhere = async () => {
    for (const sidecar of cluster.sidecars) {
      const one = await propose(sidecar, 'commands', 'application/json', '1')
      assert.ok(one.includes(`"result":${result}`), one)
      const batch = await propose(sidecar, 'commands/batch', 'application/x-ndjson', '1\n2\n')
      assert.equal(batch.split(`"result":${result}`).length, 3, batch)
    }
  }
  await everywhere()
  for (const { apiUrl } of cluster.sidecars) {
    const taken = await fetch(`${apiUrl}/v1/snapshot`, { method: 'POST' })
    assert.equal(taken.status, 200, await taken.text())
  }
  await Promise.all(cluster.sidecars.map(({ id }) => cluster.kill(id)))
  for (const { id } of cluster.sidecars) cluster.start(id)
  await cluster.serve()
  await everywhere()
})
