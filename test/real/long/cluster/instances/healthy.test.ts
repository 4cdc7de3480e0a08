// What the comparison costs a cluster whose instances agree: nothing, even when the comparison has a bug.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { openSurvivor } from '../../../../../src/server/recovery/survivor.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { parseStoreCommand } from '../../../../../src/server/store/command.ts'
import { LedgerCluster } from '../../../../tools/cluster/ledger-cluster.ts'

const release = { machine: { deterministic: true, hasDigest: true } }

it('comparing equal results writes nothing to the log', async (t) => {
  const cluster = await LedgerCluster.start(release)
  t.after(() => cluster.close())
  for (let commands = 0; commands < 7; commands++) await cluster.shared((await cluster.add('n1', 1)).index)
  const last = await cluster.add('n1', 1)
  await cluster.processes.kill('n1', 'SIGTERM')
  const { recovered, entriesAfter } = await openSurvivor(nodeDisk, cluster.processes.get('n1').dataDir)
  assert.ok(recovered.lastIndex >= last.index)
  // A new cluster records its limits and its members, and a busy machine may delay that beyond the first commands.
  // After a long pause, an election or the stop also records the time with a `sweep`.
  const unrelated = ['version', 'limit', 'limit-bytes', 'roster', 'sweep']
  const written: string[] = []
  for await (const { kind, payload } of entriesAfter(0)) {
    if (kind !== 'noop' && kind !== 'configuration')
      written.push(kind === 'store' ? String(parseStoreCommand(payload)?.op) : kind)
  }
  assert.deepEqual(
    written.filter((what) => !unrelated.includes(what)),
    Array(8).fill('json'),
  )
})

it('a bug in the comparison of all nodes ends only the comparison, and status says so', async (t) => {
  const bug = `
    import zlib from 'node:zlib'
    import { syncBuiltinESMExports } from 'node:module'
    const { crc32 } = zlib
    zlib.crc32 = (data, value) => { if (data === '13') throw new Error('planted'); return crc32(data, value) }
    syncBuiltinESMExports()`
  const cluster = await LedgerCluster.start(release, 3, {
    NODE_OPTIONS: `--import=data:text/javascript;base64,${btoa(bug)}`,
  })
  t.after(() => cluster.close())
  assert.equal((await cluster.add('n1', 13)).result, 13)
  for (const [at, id] of cluster.ids.entries()) {
    assert.equal((await cluster.problem(id, 'comparison-failed')).severity, 'warning')
    assert.equal((await cluster.add(id, 1)).result, 14 + at)
  }
})
