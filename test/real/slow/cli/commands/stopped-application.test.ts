// What `status` and `why` advise when the application beside a real node is stopped.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'

const kinds: Readonly<Record<string, (url: string) => Record<string, string>>> = {
  hooks: (url) => ({ APP_URL: url }),
  'hooks and a health check': (url) => ({ APP_URL: url, APP_HEALTH: '/healthz' }),
  'a listener': (url) => ({ APP_WEBHOOK_URL: url }),
  'a listener and a health check': (url) => ({ APP_WEBHOOK_URL: url, APP_HEALTH: '/healthz' }),
}

for (const [kind, env] of Object.entries(kinds))
  test(`\`status\` and \`why\` say to start a stopped application with ${kind}`, async (t) => {
    const server = await startServer((_request, _body, response) => response.end('{"position":0}'))
    const cluster = await ClusterProcesses.start({ size: 1, env: () => env(server.url) })
    t.after(() => Promise.all([cluster.close(), server.stop()]))
    await cluster.serve()
    const run = async (line: string) => {
      const { stdout } = await runAt(cluster.get('n1').apiUrl, line.split(' '))
      return stdout.replace(/\s+/g, ' ')
    }
    await server.stop()
    await run('propose 1 --wait committed --timeout 60s')
    await until('a refused connection', async () => (await run('status')).includes('ECONNREFUSED'))
    for (const command of ['status', 'why']) {
      assert.match(await run(command), /gets no commands: .* If the application is stopped, start it\./)
    }
  })
