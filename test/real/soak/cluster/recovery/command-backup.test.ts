// A backup of hooks without a snapshot hook holds their commands, and a restore rebuilds the application from them.

import assert from 'node:assert/strict'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { run, succeed } from '../../../../tools/cluster/backup-operator.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'

test('hooks without snapshots get their unskipped commands from a backup, also after a restore or a recovery', async (t) => {
  let app = { position: 0, rows: [] as string[] }
  let rejects = true
  const server = await startServer(({ url }, body, response) => {
    const answer = (status: number, value: object) => response.writeHead(status).end(JSON.stringify(value))
    if (url === '/position') return answer(200, { position: app.position })
    if (url !== '/apply') return answer(404, {})
    const { after, commands } = JSON.parse(String(body))
    if (after !== app.position) return answer(409, { position: app.position })
    for (const { index, command } of commands) if (rejects && command === 'poison') return answer(422, { index })
    for (const { command } of commands) app.rows.push(command)
    app.position = commands.at(-1).index
    return response.writeHead(204).end()
  })
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ APP_URL: server.url }) })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  const node = await cluster.leader()
  const wanted: string[] = []
  async function propose(command: string, wait = 'applied'): Promise<number> {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(command) }
    const answer = await fetch(`${node.apiUrl}/v1/commands?wait=${wait}`, request)
    assert.ok(answer.ok, command.slice(0, 20))
    if (command !== 'poison') wanted.push(command)
    return ((await answer.json()) as { index: number }).index
  }
  async function backUp(name: string): Promise<string> {
    const file = join(cluster.directory, name)
    assert.equal(JSON.parse(await succeed(node, 'snapshot', file, '--json')).warning, null)
    return file
  }
  /** Runs the command on the stopped node, and starts the node with an empty application. */
  async function comeBack(...words: readonly string[]): Promise<void> {
    await cluster.kill('n1', 'SIGTERM')
    if (words[0] === 'restore') await rm(node.dataDir, { recursive: true })
    assert.doesNotMatch(await succeed(node, ...words), /does not hold/)
    app = { position: 0, rows: [] }
    cluster.start('n1')
    await cluster.serve()
    await propose(`after ${words[0]}`)
    assert.deepEqual(app.rows, wanted)
  }

  // Together they fill several chunks of the file.
  for (const letter of 'abc') await propose(letter.repeat(200_000))
  const poison = await propose('poison', 'committed')
  await until('the rejection', async () => (await run(node, 'skip', String(poison))).exitCode === 0)
  rejects = false
  await propose('d')
  const first = await backUp('first')
  const { application, firstIndex } = (await cluster.status('n1')) ?? assert.fail()
  assert.deepEqual([application?.warning, firstIndex < poison], [null, true])
  assert.match(await succeed(node, 'verify', first), /has all its commands here/)
  const saved = await run(node, 'verify', first, '--state', join(cluster.directory, 'state'))
  assert.match(saved.stderr.replaceAll(/\s+/g, ' '), /has commands instead of a state/)

  await comeBack('restore', first)
  await comeBack('restore', await backUp('of a restored cluster'))
  await comeBack('recover', node.dataDir, '--replace', '--accept-loss')
  const directory = join(cluster.directory, 'of a recovered cluster')
  await mkdir(directory)
  await succeed(node, 'snapshot', directory, '--keep', '2', '--with-log')
  await propose('only in a log file')
  await succeed(node, 'snapshot', directory, '--log-only')
  await comeBack('restore', directory)
  await comeBack('restore', await backUp('of a restored log'))
})
