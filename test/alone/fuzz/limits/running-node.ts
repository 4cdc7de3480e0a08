// A real node that is its own quorum, with its API, its problems and its metrics. Its disk and its clocks are fakes, so
// nothing happens between two requests.

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { pino } from 'pino'
import { Pool } from 'undici'
import { floorVersion } from '../../../../src/common/cluster-version.ts'
import { createApi } from '../../../../src/server/api/server.ts'
import type { RaftNode } from '../../../../src/server/node/node.ts'
import { Core } from '../../../../src/server/node/shared/core.ts'
import { Diagnosis } from '../../../../src/server/node/status/diagnosis.ts'
import { createMetrics } from '../../../../src/server/telemetry/metrics.ts'
import { type KitSetup, leader } from '../../../tools/node/node-kit.ts'

export interface NodeSettings {
  readonly version: number
  readonly maxCommandBytes: number
  readonly maxStoreBytes: number
  readonly maxIdempotencyKeys: number
}

export type RunningNode = Awaited<ReturnType<typeof startNode>>

const plentyBytes = 64 * 1024 * 1024

export async function startNode(settings: NodeSettings, disk: Pick<KitSetup, 'snapshot' | 'store'> = {}) {
  const { version, maxCommandBytes, maxStoreBytes, maxIdempotencyKeys } = settings
  const setup = {
    voters: ['n1'],
    hasApplication: false,
    version,
    storeVersion: version,
    raft: { maxUncommittedBytes: plentyBytes, maxCachedBytes: plentyBytes },
    limits: { maxPendingProposals: 20_000, maxPendingBytes: plentyBytes, maxStoreBytes, maxIdempotencyKeys },
  }
  // Only a node that ignores the floor can write old data, under the store's old rules.
  const oldRules = version < floorVersion ? mock.getter(Core.prototype, 'isBelowFloor', () => false) : null
  const kit = await leader({ ...setup, ...disk }, [])
  const { node, clock } = kit
  assert.equal(node.store.version, version)
  const defer = clock.defer.bind(clock)
  clock.defer = (run) => {
    defer(run)
    setImmediate(() => clock.turn())
  }
  const errors: string[] = []
  const diagnosisSettings = { appUrl: null, heapLimitBytes: 4 * 2 ** 30, tokenFile: null }
  const diagnosis = new Diagnosis(
    () => node.status(),
    diagnosisSettings,
    () => clock.unixMs(),
  )
  const watched = [{ node, diagnosis }]
  const metrics = metricsOf(watched)
  const api = createApi({
    node,
    cluster: 'limits',
    version: '0',
    listen: { host: '127.0.0.1', port: 0 },
    statusListen: null,
    token: null,
    maxCommandBytes,
    maxPendingBytes: plentyBytes,
    leaseReads: false,
    problems: (status) => diagnosis.problems(status),
    activity: () => ({ sampleEveryMs: 2000, samples: [], events: [] }),
    metrics: () => metrics.render(),
    dataDisk: async () => ({ fileSystem: null, pastBytes: 0 }),
    logger: pino({ level: 'error' }, { write: (line) => errors.push(line) }),
    openFileLimit: () => 1024,
    closeTimeoutMs: 0,
  })
  const listening = (await api.listen()).api
  assert('port' in listening)
  const pool = new Pool(`http://127.0.0.1:${listening.port}`)

  return {
    node,
    clock,
    /** A stream stays open, because its end would change the store at any time. */
    async call(method: string, path: string, headers: Record<string, string> = {}, body: string | null = null) {
      const response = await pool.request({ method: method as 'GET', path, headers, body })
      const isStream = String(response.headers['content-type']).includes('event-stream')
      if (isStream) response.body.on('error', () => {})
      return { status: response.statusCode, text: isStream ? '' : await response.body.text() }
    },
    /** Lets the node finish its work, and throws if it has met an error. */
    async settle(): Promise<void> {
      await kit.settle()
      for (const event of kit.events) metrics.observe(event)
      kit.forget()
      kit.storage.saves.length = 0
      if (kit.fatal[0] !== undefined) throw kit.fatal[0]
      assert(errors.length === 0, `The node has logged an error: ${errors[0]}`)
    },
    async close(): Promise<void> {
      await pool.destroy()
      await api.close()
      watched.length = 0
      oldRules?.mock.restore()
    },
  }
}

/** The metrics of the process are never freed. So they reach the node only through a list, which `close` empties. */
function metricsOf(watched: readonly { readonly node: RaftNode; readonly diagnosis: Diagnosis }[]) {
  const current = () => watched[0] ?? assert.fail('The node is closed')
  return createMetrics({ version: '0', node: () => current().node, problems: () => current().diagnosis.problems() })
}
