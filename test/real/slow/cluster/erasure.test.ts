// `snapshot --erase` on real nodes, whose files are searched for the deleted value.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { type Place, startCluster } from '../../../../scripts/harness/application-cluster.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { runAt } from '../../../tools/cli/command-line.ts'

const mail = 'ada.lovelace@example.com'

/** Keeps nothing but its position, and answers each command with that command. */
function application({ port }: Place) {
  let position = 0
  const server = createServer(async (request, response) => {
    const body = await text(request).catch(() => null)
    const path = body === null ? null : `${request.method} ${request.url}`
    if (path === 'GET /raft/position') response.end(`{"position":${position}}`)
    else if (path === 'POST /raft/snapshot') response.writeHead(200, { 'raft-position': position }).end('state')
    else if (path === 'PUT /raft/snapshot') {
      position = Number(request.headers['raft-position'])
      response.writeHead(204).end()
    } else if (path === 'POST /raft/apply') {
      const { commands } = JSON.parse(`${body}`) as { commands: { index: number }[] }
      position = commands.at(-1)?.index ?? position
      response.end(JSON.stringify({ results: commands }))
    } else response.writeHead(404).end()
  })
  return {
    start: () => once(server.listen(port, '127.0.0.1'), 'listening'),
    stop: () => server.close().closeAllConnections(),
  }
}

function filesWithMail(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter((file) => file.isFile() && readFileSync(join(directory, file.name)).includes(mail))
    .map(({ name }) => name)
}

test('an erasure names its holders, and after its success no file has the value', async (t) => {
  const cluster = await startCluster({ application })
  const { processes } = cluster
  const { apiUrl, dataDir } = processes.get('n1')
  const client = createClient({ url: apiUrl })
  t.after(() => client.close().finally(() => cluster.close()))
  const directories = processes.sidecars.map((sidecar) => sidecar.dataDir)
  const patiently = { timeoutMs: 60_000 }
  // Regular backups turn the past segments on.
  await client.kv.set('customer', mail, patiently)
  await client.reportBackup({ saved: { index: 1, sizeBytes: 1 }, maxAge: '1h' })
  await client.queue('mails').add(mail, patiently)
  await client.propose({ mail }, { ...patiently, key: 'order' })
  await client.snapshot()
  await until('n3 has the value', async () =>
    (await runAt(processes.get('n3').apiUrl, ['get', 'customer'])).stdout.includes(mail),
  )
  await processes.kill('n3', 'SIGTERM')
  await client.kv.delete('customer', patiently)
  await client.queue('mails').delete(patiently)
  const old = join(dataDir, 'old-20300101T125900Z')
  mkdirSync(old)

  const first = await runAt(apiUrl, ['snapshot', '--erase'])
  assert.equal(first.exitCode, 1, first.stderr)
  assert.match(first.stdout, /^- n3: It is down or cut off\. Bring it back/m)
  assert.ok(first.stdout.includes(`- n1: It keeps earlier data in ${old}`), first.stdout)
  assert.notDeepEqual(filesWithMail(directories[2] as string), [])

  rmSync(old, { recursive: true })
  processes.start('n3')
  await processes.serve()
  const second = await runAt(apiUrl, ['snapshot', '--erase'])
  assert.equal(second.exitCode, 0, second.stdout + second.stderr)
  assert.equal((await client.audit()).filter(({ action }) => action === 'erase').length, 2)
  // An orderly stop saves the results of commands.
  await Promise.all(['n1', 'n2', 'n3'].map((id) => processes.kill(id, 'SIGTERM')))
  assert.deepEqual(directories.flatMap(filesWithMail), [])
})
