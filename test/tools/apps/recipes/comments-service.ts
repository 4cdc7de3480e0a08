// Instances of docs/examples/comments.mjs, each with its own node and its own PostgreSQL server.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { project } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses, type SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { startPostgresql } from './postgresql-server.ts'
import { printedBlocks, secret } from './recipe-cluster.ts'

export const page = 'docs/webhooks/databases.md'
export const recipe = readFileSync(join(project, 'docs/examples/comments.mjs'), 'utf8')

export interface Comment {
  readonly id: number
  readonly text: string
}

export type Instance = Awaited<ReturnType<typeof startInstance>>

export async function startService(t: TestContext, size: number) {
  const cluster = await ClusterProcesses.prepare({ size })
  t.after(() => cluster.close())
  const instances = await Promise.all(cluster.sidecars.map((node) => startInstance(t, node)))
  for (const { id } of cluster.sidecars) cluster.start(id)
  await cluster.serve()
  return { cluster, instances: instances as [Instance, ...Instance[]] }
}

async function startInstance(t: TestContext, node: SidecarProcess) {
  const application = new Subprocess(`the application of ${node.id}`)
  t.after(() => application.stop())
  const database = await startPostgresql(t)
  const port = String((await freePorts(1))[0])
  const url = `http://127.0.0.1:${port}`
  const settings = printedBlocks(page, 'ini')[0].replace('8080', port).trim().split('\n')
  node.env = { ...node.env, APP_SECRET: secret, ...Object.fromEntries(settings.map((line) => line.split('='))) }

  /** Like `systemctl restart`, this does not wait until the program works. */
  async function restart(program: string, appSecret = secret): Promise<void> {
    await application.stop()
    const env = { ...database.env, RAFT_SIDECAR_URL: node.apiUrl, PORT: port, APP_SECRET: appSecret }
    application.run([process.execPath, '--input-type=module', '--eval', program], { cwd: project, env })
  }

  /** The status is null if the application does not answer. */
  async function call(path: string, options?: RequestInit): Promise<{ status: number | null; body: string }> {
    try {
      const response = await fetch(url + path, options)
      return { status: response.status, body: await response.text() }
    } catch (error) {
      return { status: null, body: String(error) }
    }
  }

  /** Returns null after a failure that a user should retry. */
  async function attempt<T>(options?: RequestInit): Promise<T | null> {
    const { status, body } = await call('/comments/home', options)
    if (status === null || status >= 500) return null
    if (status >= 400) throw new Error(`The application of ${node.id} answered ${status}: ${body}`)
    return JSON.parse(body)
  }

  function write(text: string, key = text) {
    const headers = { 'content-type': 'application/json', 'idempotency-key': key }
    return attempt<{ id: number }>({ method: 'POST', headers, body: JSON.stringify({ text }) })
  }

  const isHealthy = async () => (await call('/healthz')).status === 204
  await restart(recipe)
  await until(`the application of ${node.id} to start`, () => {
    if (!application.isRunning) throw new Error(application.log.join(''))
    return isHealthy()
  })
  return { node, application, database, url, restart, call, isHealthy, write, read: () => attempt<Comment[]>() }
}
