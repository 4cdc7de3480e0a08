// Directories that release 0.8 has recovered or restored open, and its backups and logs can be restored. Backup
// directories of releases 0.8 and 0.9 take the files of this one.

import assert from 'node:assert/strict'
import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'
import { factsOf, prepareCase } from '../../../../tools/recorded/cases.ts'

type Kind = 'hooks' | 'hooks-without-snapshots' | 'listener'

/** An application that saves its position with its orders. */
async function startApplication(t: TestContext, kind: Kind) {
  const application = { database: { position: 0, orders: [] as string[] } }
  const server = await startServer(({ url, method, headers }, body, response) => {
    const { position, orders } = application.database
    if (url === '/position') return response.end(JSON.stringify({ position }))
    if (url === '/snapshot' && kind === 'hooks') {
      if (method === 'POST') return response.setHeader('raft-position', position).end(JSON.stringify(orders))
      application.database = { position: Number(headers['raft-position']), orders: JSON.parse(String(body)) }
      return response.end()
    }
    if (url !== '/apply') return response.writeHead(404).end()
    const { after, commands } = JSON.parse(String(body))
    if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
    application.database = {
      position: commands.at(-1).index,
      orders: [...orders, ...commands.map((each) => each.command)],
    }
    return response.end()
  })
  t.after(() => server.stop())
  const env = kind === 'listener' ? { APP_WEBHOOK_URL: `${server.url}/apply` } : { APP_URL: server.url }
  return Object.assign(application, { env })
}

const empty = { position: 0, orders: [] as string[] }
type Database = typeof empty

/** The release has taken the order "a", the backup `first.snapshot`, and the orders "b" and "c". */
interface Orders {
  /** The application's database at the backup. */
  readonly dump: Database
  /** The index of "b". */
  readonly point: string
  /** The application's database after "c". */
  readonly database: Database
}

async function prepare(t: TestContext, name: string, kind: Kind) {
  const application = await startApplication(t, kind)
  const cluster = await prepareCase(t, name, { env: () => application.env })
  const node = cluster.get('n1')
  const order = (name: string) =>
    until(`the order ${name}`, async () => {
      const headers = { 'content-type': 'application/json', 'idempotency-key': name }
      const request = { method: 'POST', headers, body: JSON.stringify(name) }
      return (await fetch(`${node.apiUrl}/v1/commands?wait=delivered`, request).catch(() => null))?.ok
    })
  const succeed = async (...words: string[]) => {
    const { exitCode, out, error } = await command(node, ...words)
    assert.equal(exitCode, 0, error)
    return out
  }
  /** The application begins with this database, and must then have these orders. The last one is new. */
  const starts = async (database: Database, orders: string) => {
    application.database = database
    cluster.start('n1')
    await order(orders.at(-1) as string)
    assert.equal(application.database.orders.join(''), orders)
  }
  const continues = async (database: Database, orders: string) => {
    await starts(database, orders)
    await succeed('snapshot', join(cluster.directory, `${orders}.snapshot`))
    await cluster.kill('n1', 'SIGTERM')
  }
  return { application, cluster, node, order, succeed, starts, continues }
}

for (const kind of ['hooks', 'hooks-without-snapshots'] as const)
  test(`a directory that release 0.8 has recovered runs with ${kind}, and can be recovered again`, async (t) => {
    const { application, node, succeed, continues } = await prepare(t, `0.8-recovered-${kind}`, kind)
    await continues(empty, 'abcd')
    await succeed('recover', node.dataDir, '--replace', '--accept-loss')
    await continues(application.database, 'abcde')
    await continues(empty, 'abcdef')
  })

test('a directory that release 0.8 has restored to a point runs, and can be recovered', async (t) => {
  const { cluster, node, succeed, continues } = await prepare(t, '0.8-restored-hooks', 'hooks')
  await continues((await factsOf<Orders>(cluster)).database, 'abd')
  await succeed('recover', node.dataDir, '--replace', '--accept-loss')
  await continues(empty, 'abde')
})

for (const kind of ['hooks', 'hooks-without-snapshots', 'listener'] as const)
  test(`a backup and a log of release 0.8 go back to a point, with ${kind}`, async (t) => {
    const { cluster, succeed, continues } = await prepare(t, `0.8-stopped-${kind}`, kind)
    const { dump, point } = await factsOf<Orders>(cluster)
    await succeed('restore', join(cluster.directory, 'first.snapshot'), '--replace', '--until', point)
    await continues(dump, 'abd')
  })

// The release has taken the orders "a" to "e", with a backup after each of the last two.
for (const release of ['0.8', '0.9'])
  test(`a backup directory of release ${release} restores, and takes new files`, async (t) => {
    const { cluster, node, order, succeed, starts } = await prepare(t, `${release}-backup-directory`, 'hooks')
    const backups = join(cluster.directory, 'backups')
    async function restoresOnEmptyMachine(orders: string): Promise<void> {
      await cluster.kill('n1', 'SIGTERM')
      node.env = { ...node.env, DATA_DIR: await mkdtemp(join(cluster.directory, 'restored-')) }
      await succeed('restore', backups)
      await starts(empty, orders)
    }
    await restoresOnEmptyMachine('abcdex')
    await cluster.kill('n1', 'SIGTERM')

    // The upgraded node continues the release's newest backup.
    node.env = { ...node.env, DATA_DIR: node.dataDir }
    await starts(empty, 'abcdef')
    assert.match(await succeed('snapshot', backups, '--log-only'), /^Saved [1-9]\d* entries/)
    await restoresOnEmptyMachine('abcdefg')
    await succeed('snapshot', backups, '--keep', '9', '--with-log')
    await order('h')
    await succeed('snapshot', backups, '--log-only')
    await restoresOnEmptyMachine('abcdefghi')
  })
