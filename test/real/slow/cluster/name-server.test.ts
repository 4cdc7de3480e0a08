// A cluster whose members have host names, while the name server fails.

import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'

/** Stands in for the system's resolver. It fails while the file `outage` is beside it. */
const resolver = `const dns = require('node:dns')
const { lookup } = dns
dns.lookup = (name, options, done) => {
  if (!name.endsWith('.test')) return lookup(name, options, done)
  if (!require('node:fs').existsSync(__dirname + '/outage')) return lookup('127.0.0.1', options, done)
  setImmediate(done, Object.assign(new Error('getaddrinfo EAI_AGAIN ' + name), { code: 'EAI_AGAIN' }))
}
require('node:module').syncBuiltinESMExports()`

test('nodes restart without a name server, and one that knows no address names the cause', async (t) => {
  const cluster = await ClusterProcesses.prepare({ size: 2 })
  t.after(() => cluster.close())
  const path = (name: string) => join(cluster.directory, name)
  writeFileSync(path('resolver.cjs'), resolver)
  const MEMBERS = cluster.sidecars.map(({ id, peerAddress }) => `${id}=${id}.test:${peerAddress.split(':')[1]}`).join()
  const NODE_OPTIONS = `--require ${JSON.stringify(path('resolver.cjs'))}`
  for (const node of cluster.sidecars) {
    node.env = { ...node.env, MEMBERS, NODE_OPTIONS, PEER_LISTEN: node.peerAddress }
    cluster.start(node.id)
  }
  await cluster.serve()

  writeFileSync(path('outage'), '')
  await Promise.all(cluster.sidecars.map(({ id }) => cluster.kill(id, 'SIGTERM')))
  for (const { id } of cluster.sidecars) cluster.start(id)
  await cluster.serve()
  await until('a warning', () => cluster.get('n1').log.join('').includes('Cannot resolve n2.test (EAI_AGAIN)'))

  await cluster.kill('n1', 'SIGTERM')
  rmSync(join(cluster.get('n1').dataDir, 'host-names'))
  cluster.start('n1')
  // n2 can still dial n1. So until n2 gives up its leadership, n1's first problem may be that it is catching up.
  await until('n2 to have no leader', async () => (await cluster.status('n2'))?.leader === null)
  const advice = await until('the cause', async () => {
    const next = (await cluster.status('n1'))?.problems[0]?.next
    return next?.includes('does not resolve') && next
  })
  assert.match(advice, /^On n1, n2\.test does not resolve \(EAI_AGAIN\)\. .*name server/)
  rmSync(path('outage'))
  await cluster.serve()
  assert.doesNotMatch(JSON.stringify(await cluster.status('n1')), /does not resolve/)
})
