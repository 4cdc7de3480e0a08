// Deploys a site of Django three times, as gunicorn does on SIGHUP, while it takes orders and runs their jobs. Each job
// has one attempt. In every deployment, one job is certain to use its database and a thread pool within the grace.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../../../src/js/client/client.ts'
import { pythonEnv } from '../../../../tools/apps/service-process.ts'
import { orInSoak } from '../../../../tools/variants.ts'
import { pythonWith } from './python-with.ts'

const python = pythonWith('django, gevent, gunicorn')
const deployments = 3
/** Limits the CPU time that the load takes. */
const orderIntervalMs = 40
const settings = `
def post_worker_init(worker):
    import deployed_site
    deployed_site.start_worker()
`

describe('a site of Django', { skip: python === undefined && 'needs python3 with Django, gevent and gunicorn' }, () => {
  let cluster: ClusterProcesses
  let url: string
  let raft: Client

  before(async () => {
    cluster = await ClusterProcesses.start({ size: 1 })
    url = (await cluster.leader()).apiUrl
    raft = createClient({ url })
    await writeFile(join(cluster.directory, 'gunicorn.conf.py'), settings)
  })
  after(async () => {
    await raft.close()
    await cluster.close()
  })

  for (const kind of orInSoak(['sync'], ['sync', 'gevent'])) {
    it(`is deployed three times under load with ${kind} workers, and spends no attempt`, async (t) => {
      const [port] = await freePorts(1)
      const options = [`--bind=127.0.0.1:${port}`, `--worker-class=${kind}`, `--pythonpath=${import.meta.dirname}`]
      // gunicorn repeats SIGTERM every second, and warns if one arrives in the last moment of Python's exit.
      const server = spawn(python as string, ['-m', 'gunicorn', ...options, '--log-level=error', 'deployed_site'], {
        cwd: cluster.directory,
        env: { ...process.env, ...pythonEnv, RAFT_SIDECAR_URL: url, QUEUE: kind, HOME: cluster.directory },
        stdio: ['ignore', 'ignore', 'pipe'],
      })
      let log = ''
      server.stderr.on('data', (text) => (log += text))
      const closed = once(server, 'close')
      t.after(() => server.kill() && closed)

      const orders = raft.queue(kind)
      const ids: string[] = []
      async function order(query = ''): Promise<string> {
        const response = await fetch(`http://127.0.0.1:${port}/order${query}`, { headers: { connection: 'close' } })
        assert.equal(response.status, 200, log)
        const id = await response.text()
        ids.push(id)
        return id
      }

      let isDeploying = true
      async function load(): Promise<void> {
        while (isDeploying) await Promise.all([order(), setTimeout(orderIntervalMs)])
      }
      async function deploy(): Promise<void> {
        for (let count = 0; count < deployments; count++) {
          const id = await order('?long')
          await until('the start of the long job', async () => (await orders.get(id))?.progress === 'running')
          server.kill('SIGHUP')
          await orders.result(id)
        }
      }
      await until('the first worker', async () => (await orders.info()).workers === 1)
      await Promise.all([load(), deploy().finally(() => (isDeploying = false))])

      for (const id of ids) assert.equal(await orders.result(id), '19.80')
      server.kill()
      assert.deepEqual([...(await closed), log], [0, null, ''])
      for await (const { attempts, error } of orders.list()) assert.deepEqual([attempts, error], [1, null])
      assert.equal((await raft.queue(`${kind}-parcels`).info()).waiting, 2 * ids.length)
    })
  }
})
