// Every node prints each action once, and knows the record and the backups, through restarts.

import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { runAt } from '../../../tools/cli/command-line.ts'

test('each node prints every action once, also if it was down, and a restart forgets nothing', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 3 })
  t.after(() => cluster.close())
  await cluster.serve()
  const ids = ['n1', 'n2', 'n3']
  const run = (id: string, ...args: string[]) => runAt(cluster.get(id).apiUrl, args)
  async function ok(id: string, ...args: string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await run(id, ...args)
    assert.equal(exitCode, 0, stderr)
    return stdout
  }
  const printed = (id: string) =>
    [
      ...cluster
        .get(id)
        .log.join('')
        .matchAll(/"event":"audit".*"msg":"(.*)"/g),
    ].map(([, sentence]) => sentence)
  const expected: string[] = []
  async function allPrint(...sentences: string[]): Promise<void> {
    expected.push(...sentences)
    for (const id of ids) {
      await until(`the line of ${id}`, () => printed(id).includes(expected.at(-1)))
      assert.deepEqual(printed(id), expected)
    }
  }
  await until('the record', async () => (await run('n1', 'audit')).exitCode === 0)

  for (const _ of [1, 2]) await ok('n1', 'enqueue', 'invoices', '1')
  await ok('n2', 'cancel', 'invoices', '--state', 'waiting')
  await allPrint('Cancel or delete jobs of the queue invoices (state=waiting): 2 changed, by anonymous through n2')

  const directory = join(cluster.directory, 'backups')
  assert.equal((await run('n2', 'snapshot', directory, '--keep', '2')).exitCode, 74)
  await mkdir(directory)
  await ok('n1', 'snapshot', directory, '--keep', '2')
  await allPrint('Download a backup, by anonymous through n2', 'Download a backup, by anonymous through n1')

  await cluster.kill('n3', 'SIGTERM')
  await ok('n1', 'queue', 'invoices', '--pause')
  for (const id of ['n1', 'n2']) await cluster.kill(id, 'SIGTERM')
  for (const id of ids) cluster.start(id)
  await cluster.serve()
  const leader = (await cluster.leader()).id
  await ok(leader, 'transfer')
  await allPrint(
    'Change settings of the queue invoices (paused=true), by anonymous through n1',
    `Transfer leadership to any voter, by anonymous through ${leader}`,
  )

  const listed = await ok('n3', 'audit')
  assert.equal(listed.trimEnd().split('\n').length, 1 + expected.length)
  assert.match(listed, /Z +anonymous +n2 +2 +done +Cancel or delete jobs of the queue invoices/)
  await until('the warning', async () => /last backup through n2 has failed: Cannot write/.test(await ok('n3', 'why')))
  assert.match(await ok('n3', 'status'), /^Backup .*s ago on n1, .*; one failed .*s ago on n2$/m)
})
