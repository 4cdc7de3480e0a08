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
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { FilterQuery } from '../../../../src/server/api/jobs/job-filter.ts'
import { runAt } from '../../../tools/cli/command-line.ts'

const mail = 'ada.lovelace@example.com'

/** Keeps nothing but its position, and answers each command with that command. */
function application({ port }: Place) {
  let position = 0
  const server = createServer(async (request, response) => {
    const body = await text(request).catch(() => null)
    const path = body === null ? null : `${request.method} ${request.url}`
    if (path === 'GET /raft/position') response.end(`{"position":${position}}`)
    else if (path === 'POST /raft/snapshot') response.setHeader('raft-position', position).end('state')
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

/** Puts the value into each field that the manual does not except, and deletes what holds it. */
async function fillFields(client: Client, apiUrl: string): Promise<void> {
  const call = async (method: string, path: string) => {
    const response = await fetch(`${apiUrl}${path}`, { method })
    return { status: response.status, text: await response.text() }
  }
  const fields = { name: mail, unique: mail, meta: { [mail]: mail } }
  const queue = client.queue('fields')
  const worker = queue.work(async (job, { step, progress, waitFor }) => {
    await step(`to ${mail}`, () => mail)
    await progress(mail)
    if (job.id === 'fails') throw new Error(mail)
    await waitFor(mail, { timeout: '1h' })
    return mail
  })
  await queue.add(mail, { ...fields, id: 'succeeds' })
  await queue.send('succeeds', mail, mail)
  await queue.result('succeeds')
  await queue.add(mail, { ...fields, id: 'fails', attempts: 1 })
  await assert.rejects(queue.result('fails'))
  await worker.stop()
  await client.schedule('monthly', { every: '720h', job: { queue: 'fields', data: mail, name: mail } })
  assert.equal((await call('DELETE', '/v1/schedules/monthly')).status, 200)

  const { errors } = JSON.parse((await call('GET', '/v1/queues/fields/errors')).text)
  const removed = await call('DELETE', `/v1/jobs/fields?error=${encodeURIComponent(errors[0].error)}`)
  assert.match(removed.text, /"count":1/)
  assert.match((await call('DELETE', `/v1/jobs/fields?search=${mail}`)).text, /"count":1/)
  // Filters that take no text refuse the request.
  for (const filter of Object.keys(FilterQuery.properties)) {
    for (const [method, action] of [
      ['POST', '/retry'],
      ['POST', '/run'],
      ['POST', '/cancel'],
      ['DELETE', ''],
    ] as const) {
      await queue.add(mail, { ...fields, group: filter === 'group' ? mail : 'g', delay: '1h' })
      const { status, text } = await call(method, `/v1/jobs/fields${action}?${filter}=${mail}`)
      assert.ok(status === 200 || status === 400, text)
    }
    await call('DELETE', `/v1/jobs/fields?search=${mail}`)
  }
  const details = (await client.audit()).map(({ detail }) => detail)
  for (const filter of ['name', 'group', 'unique', 'search']) assert.ok(details.includes(`${filter}=${mail}`), filter)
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
  await fillFields(client, apiUrl)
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
