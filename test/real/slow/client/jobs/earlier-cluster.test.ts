// The client needs cluster version 9, and does not check it. So an earlier cluster must refuse all that it does not
// know. The cluster has one node of the earlier release, and one of this one.

import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { buildPreviousRelease, type Release, releaseOf } from '../../../../../scripts/harness/previous-release.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { since } from '../../../../../src/common/cluster-version.ts'
import { connect, failure } from '../../../../tools/client/client-kit.ts'

describe('an earlier cluster', { skip: releaseOf(since.jobDetails - 1) === '' && 'needs the history' }, () => {
  let release: Release
  let cluster: ClusterProcesses

  before(async () => {
    release = await buildPreviousRelease(releaseOf(since.jobDetails - 1))
    cluster = await ClusterProcesses.start({ size: 2, program: release.program })
    await cluster.serve()
    await cluster.kill('n2', 'SIGTERM')
    cluster.start('n2', sidecarProgram)
    await until(async () => (await cluster.status('n2'))?.clusterVersion === since.jobDetails - 1)
    await cluster.serve()
  })
  after(async () => {
    await cluster.close()
  })

  for (const [id, node, reason] of [
    ['n1', 'a node of the earlier release', /unknown field|none of the fields|does not offer|upgrade the nodes/],
    ['n2', 'an upgraded node', /needs cluster version 9, and the cluster has 8/],
  ] as const) {
    test(`${node} refuses new calls and options with the reason, and changes nothing`, async (t) => {
      const raft = connect(t, { url: cluster.get(id).apiUrl })
      const queue = raft.queue(id)
      await queue.add(1)
      // An upgraded node asks for repeats, because the upgrade may end at any moment.
      const soon = { timeoutMs: 3000 }
      const calls = [
        queue.add(1, { name: 'n', ...soon }),
        queue.addMany([1], { each: () => ({ keep: 0 }), ...soon }),
        queue.update('a', { priority: 1 }, soon),
        raft.transaction({ if: [{ job: 'a', queue: queue.name }], then: [] }, soon),
        queue.configure({ fair: true }, soon),
        queue.delete(soon),
        queue.cancelAll({ state: 'waiting', ...soon }),
        queue.retryAll({ group: 'g', ...soon }),
        queue.removeAll({ state: 'waiting', group: 'g', ...soon }),
        raft.schedule('s', { every: '1h', job: { queue: queue.name, unique: 'u' } }, soon),
      ].map(failure)
      for (const { message } of await Promise.all(calls)) assert.match(message, reason)
      assert.equal((await queue.info()).waiting, 1)
    })
  }

  test('the error for a path that a node of the earlier release lacks says to upgrade', async (t) => {
    const events = connect(t, { url: cluster.get('n1').apiUrl })
      .queue('q')
      .events()
    assert.match((await failure(events.next())).message, /upgrade the nodes first/)
  })
})
