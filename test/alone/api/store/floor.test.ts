// What the routes do with old data, and with a store that has not reached the floor of the cluster versions yet.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { FastifyRequest } from 'fastify'
import { until } from '../../../../scripts/harness/until.ts'
import { floorVersion, newestVersion, since } from '../../../../src/common/cluster-version.ts'
import type { ApiContext } from '../../../../src/server/api/options.ts'
import { requireClusterVersion } from '../../../../src/server/api/store/store-calls.ts'
import { hasLines } from '../../../../src/server/store/transaction-lines.ts'
import { serveKit, startStoreApi } from '../../../tools/api/store-api.ts'
import { NodeKit } from '../../../tools/node/node-kit.ts'
import { testTimings } from '../../../tools/raft/kit/test-node.ts'
import { DrivenStore } from '../../../tools/store/driven-store.ts'
import { commandOf, textOf } from '../../../tools/store/store-kit.ts'

/** A node that is its own quorum. Its store stays at the old version until `reachFloor` lets the disk write. */
async function belowFloor(t: TestContext, setup: ConstructorParameters<typeof NodeKit>[0]) {
  const kit = new NodeKit({ voters: ['n1'], version: newestVersion, hasApplication: false, ...setup })
  kit.storage.holdsSaves = true
  await kit.finish(kit.node.start())
  await kit.advance(testTimings.electionTimeoutMaxMs)
  const proposed = t.mock.method(kit.node, 'propose')
  return {
    ...(await serveKit(t, kit)),
    async reachFloor(requests: number) {
      await until('the requests are proposed', () => proposed.mock.callCount() >= requests)
      assert.ok(kit.node.store.version < floorVersion)
      kit.storage.holdsSaves = false
      await kit.completeSave()
    },
  }
}

async function snapshotOf({ store, index }: DrivenStore) {
  return { snapshot: { term: 1, index }, store: await textOf(store), storeVersion: 0 }
}

for (const storeVersion of [0, since.commandsAndKeys, floorVersion - 1]) {
  test(`requests that arrive at version ${storeVersion} take their full effect at the floor`, async (t) => {
    const { ok, kit, reachFloor } = await belowFloor(t, { storeVersion })
    const job = { addJob: 'q', id: 'a', data: 1, name: 'mail', expires: '1m' }
    const answers = Promise.all([
      ok('POST /v1/transactions', { then: [job] }, { 'idempotency-key': '~0123456789abcdef.1.1' }),
      ok('PUT /v1/queues/other', { fair: true }),
      ok('PUT /v1/schedules/s', { cron: '0/15 * * * *', command: 1 }),
    ])
    await reachFloor(3)
    const [, { settings }] = await answers
    assert.equal(settings.fair, true)
    const { name, settings: own } = await ok('GET /v1/jobs/q/a')
    assert.deepEqual([name, own.expires], ['mail', '1m'])
    const { actions }: { actions: { action: string }[] } = await ok('GET /v1/audit')
    assert.deepEqual(actions.map(({ action }) => action).sort(), ['configure-queue', 'set-schedule'])
    const entries = kit.storage.saves.flatMap(({ entries }) => entries)
    assert.equal(entries.filter(({ payload }) => hasLines(payload)).length, 1)
  })
}

test('a signed request counts as the repeat of an unsigned one, also below the floor', async (t) => {
  const old = new DrivenStore()
  const settings = { maxFailed: 5, attempts: 3 }
  old.apply({ kind: 'store', key: 'k', payload: commandOf({ op: 'configure', queue: 'q', settings }) })
  const { ok } = await belowFloor(t, await snapshotOf(old))
  assert.equal((await ok('PUT /v1/queues/q', settings, { 'idempotency-key': 'k' })).settings.attempts, 3)
})

test('reads answer from a store below the floor', async (t) => {
  const old = new DrivenStore()
  old.add('a')
  const { ok, kit } = await belowFloor(t, await snapshotOf(old))
  assert.equal((await ok('GET /v1/jobs/q/a?consistency=local')).state, 'waiting')
  assert.deepEqual(await ok('GET /v1/audit?consistency=local'), { actions: [] })
  assert.equal(kit.node.store.version, since.tables)
})

test('the present `onFailure` decides for a job that failed before cluster version 12', async (t) => {
  const old = new DrivenStore('s')
  old.run({ op: 'version', version: since.failureMarks - 1 })
  old.configure({ attempts: 1 })
  old.work('s', 1)
  old.finish(old.add('a'), 'failed', { error: 'no' })
  const { ok } = await startStoreApi(t, await snapshotOf(old))
  await ok('PUT /v1/queues/q', { onFailure: { queue: 'dead' } })
  assert.deepEqual(await ok('POST /v1/jobs/q/retry?retryRisk=true'), { count: 1, withFailureJob: 1 })
})

test('a version above the floor is refused only if an up-to-date store lacks it', async () => {
  const store = { version: floorVersion }
  const readBarrier = async () => {
    store.version = floorVersion + 1
  }
  const context = { node: { store, readBarrier } } as unknown as ApiContext
  const request = { query: {} } as FastifyRequest
  await requireClusterVersion(context, request, floorVersion + 1)
  await assert.rejects(requireClusterVersion(context, request, floorVersion + 2), {
    code: 'upgrade-pending',
    message: new RegExp(`needs cluster version ${floorVersion + 2}, and the cluster has ${floorVersion + 1}`),
  })
})

test('a request for a version above the floor waits for the first version of a new cluster', async () => {
  const ask = (versions: number[]) => {
    const store = { version: 0, appliedIndex: 1 }
    const waitCommitted = async () => {
      if (versions.length > 0) Object.assign(store, { version: versions.shift(), appliedIndex: store.appliedIndex + 1 })
      return store.appliedIndex
    }
    const context = { node: { store, readBarrier: async () => 1, waitCommitted } } as unknown as ApiContext
    return requireClusterVersion(context, { query: {} } as FastifyRequest, floorVersion + 1)
  }
  await ask([0, floorVersion + 1])
  for (const versions of [[floorVersion], [0]]) await assert.rejects(ask(versions), { code: 'upgrade-pending' })
})
