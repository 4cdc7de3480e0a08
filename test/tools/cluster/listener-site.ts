// Real nodes, each beside a listener with a database and the probe, and what an operator does to restore them.

import assert from 'node:assert/strict'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { ClusterProcesses } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { startServer } from '../delivery/test-server.ts'
import { ready, run, succeed } from './backup-operator.ts'

export interface Dump {
  readonly rows: readonly string[]
  readonly position: number
  readonly positionTimestamp: string | null
}

const empty: Dump = { rows: [], position: 0, positionTimestamp: null }

/** Only n1 starts. The other nodes join it when the test starts them. */
export async function startListenerSite(t: TestContext, size = 1, settings: Record<string, string> = {}) {
  const databases = new Map<string, Dump>()
  const dump = (id = 'n1') => databases.get(id) ?? empty
  const server = await startServer((request, body, response) => {
    const [, id = '', route] = String(request.url).split('/')
    if (route === 'health') return response.end()
    const { after, commands } = JSON.parse(String(body))
    const { rows, ...saved } = dump(id)
    response.setHeader('raft-probe', 'true')
    if (after !== saved.position) return response.writeHead(409).end(JSON.stringify(saved))
    const { index, timestamp } = commands.at(-1)
    const added = commands.map(({ command }: { command: string }) => command)
    databases.set(id, { rows: [...rows, ...added], position: index, positionTimestamp: timestamp })
    return response.end()
  })
  const env = (id: string) => ({
    APP_WEBHOOK_URL: `${server.url}/${id}/commands`,
    APP_HEALTH: `/${id}/health`,
    ...settings,
  })
  const cluster = await ClusterProcesses.start({ size, founders: 1, env })
  t.after(() => cluster.close().finally(() => server.stop()))
  const node = cluster.get('n1')
  const backups = join(cluster.directory, 'backups')
  await mkdir(backups)
  await ready(cluster, 'n1')

  return {
    cluster,
    node,
    backups,
    dump,
    load: (loaded: Dump, id = 'n1') => void databases.set(id, loaded),

    /** Returns a dump of n1 with these commands. */
    async order(...names: readonly string[]): Promise<Dump> {
      for (const name of names) await succeed(node, 'propose', `"${name}"`, '--wait', 'delivered', '--timeout', '60s')
      return dump()
    },

    /** Returns the path of the backup. */
    async backUp(): Promise<string> {
      return JSON.parse(await succeed(node, 'snapshot', backups, '--keep', '48', '--with-log', '--json')).file
    },

    /** Only the backups and the test's dumps are left afterwards. */
    async loseMachine(): Promise<void> {
      await cluster.kill('n1')
      await rm(node.dataDir, { recursive: true })
      databases.delete('n1')
    },

    async restore(...words: readonly string[]): Promise<void> {
      await cluster.kill('n1', 'SIGTERM')
      await succeed(node, 'restore', ...words)
      cluster.start('n1')
      await ready(cluster, 'n1')
    },

    /** Returns the message of a restore that must fail, in one line. */
    async refusalOf(...words: readonly string[]): Promise<string> {
      const { exitCode, stderr } = await run(node, 'restore', ...words)
      assert.equal(exitCode, 65, stderr)
      return stderr.replace(/\s+/g, ' ')
    },

    /** Returns what `why` prints, in one line, once it matches. */
    untilAdvised(pattern: RegExp, id = 'n1'): Promise<string> {
      return until(`${id} to say ${pattern}`, async () => {
        const printed = (await run(cluster.get(id), 'why')).stdout.replace(/\s+/g, ' ')
        return pattern.test(printed) && printed
      })
    },

    /** Waits for the delivery as the runbook does, without a proposal. */
    async assertRows(rows: readonly string[], id = 'n1'): Promise<void> {
      await until(`${id} to serve`, () => cluster.status(id))
      await succeed(cluster.get(id), 'status', '--wait', '1m', '--delivered')
      assert.deepEqual(dump(id).rows, rows)
    },
  }
}
