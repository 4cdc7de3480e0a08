// Applications that are unhealthy, or that refuse the signature of their sidecar. Delivery waits for them, and nothing
// is lost.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, describe, it } from 'node:test'
import { startCluster } from '../../../../scripts/harness/application-cluster.ts'
import { until } from '../../../../scripts/harness/until.ts'
import {
  assertWhole,
  HookedApplication,
  type HookedCluster,
  type HookedNode,
} from '../../../tools/cluster/hooked-application.ts'
import { becomesNotReady, failureOf } from '../../../tools/cluster/refusals.ts'

const [older, newer, another] = [secret(), secret(), secret()]

/** Every sidecar signs with the older and the newer secret, as during a rotation. n3 expects another one. */
const checkedBy: Readonly<Record<string, string>> = { n1: older, n2: newer, n3: another }

const illness = /The application is not healthy: GET http:\S+\/healthz answered 503, and delivery waits for 2xx there/

let cluster: HookedCluster
let n1: HookedNode
let n2: HookedNode
let n3: HookedNode

before(async () => {
  cluster = await startCluster({
    env: () => ({ APP_SECRET: `${older} ${newer}`, APP_HEALTH: '/healthz' }),
    application: (at) => new HookedApplication(at, { secret: checkedBy[at.id] ?? '', isHealthy: at.id !== 'n2' }),
  })
  ;[n1, n2, n3] = cluster.nodes
  // Otherwise leadership would move away from an application that does not work, and delay some of the commands below.
  const [leader] = await cluster.ranked()
  if (leader !== n1) await leader.client.transfer('n1')
})
after(() => cluster.close())

describe('an application whose APP_HEALTH check fails', () => {
  it('receives no command after the start, and receives all of them once the check succeeds', async () => {
    const { index } = await n1.client.propose('while n2 is not well')
    await becomesNotReady(n2.sidecar, illness)
    const pending = await failureOf(n2.client.propose('at n2', { timeoutMs: 2_000 }))
    assert.deepEqual([pending.code, pending.outcome], ['apply-pending', 'committed'])
    assert.deepEqual(
      n2.application.calls.filter((call) => call !== 'POST leadership'),
      [],
    )

    n2.application.isHealthy = true
    await n2.client.barrier({ minIndex: index })
    assert.deepEqual(commands(n2), ['while n2 is not well', 'at n2'])
  })

  it('receives no more commands when the check begins to fail, while the others continue', async () => {
    n2.application.isHealthy = false
    await becomesNotReady(n2.sidecar, illness)
    const { calls, position } = n2.application
    const before = calls.length
    const { index } = await n1.client.propose('while n2 is ill')
    await until('n2 to have it committed', async () => ((await n2.client.status()).commitIndex >= index ? true : null))
    assert.equal((await failureOf(n2.client.barrier({ timeoutMs: 300 }))).code, 'read-timeout')
    assert.deepEqual([n2.application.position, calls.length], [position, before])
    n2.application.isHealthy = true
    await n2.client.barrier()
    assert.equal(commands(n2).at(-1), 'while n2 is ill')
  })
})

describe('an application that checks signatures', () => {
  it('accepts a signature by either of two secrets, and receives nothing until its sidecar has the right secret', async () => {
    await becomesNotReady(
      n3.sidecar,
      /answered 401 .*The signature does not match the secret.*verifies the signature of APP_SECRET/,
    )
    await n1.client.propose('signed')
    const pending = await failureOf(n3.client.propose('at n3', { timeoutMs: 2_000 }))
    assert.deepEqual([pending.code, pending.outcome], ['apply-pending', 'committed'])
    assert.deepEqual([commands(n3), n3.application.news], [[], []])
    assert.match(n3.sidecar.log.join(''), /"event":"delivery-blocked"/)

    for (const { client, application } of [n1, n2]) {
      await client.barrier()
      await client.snapshot()
      application.forget()
    }
    Object.assign(n3.sidecar.env, { APP_SECRET: `${another} ${newer}` })
    await cluster.restartSidecars(cluster.ids)
    await assertWhole(cluster)
    assert.deepEqual(commands(n3).slice(-2), ['signed', 'at n3'])
    for (const { application } of [n1, n2]) {
      assert.equal(application.restores, 1)
      const hooks = ['GET position', 'POST apply', 'POST leadership', 'POST snapshot', 'PUT snapshot']
      assert.deepEqual([...new Set(application.calls)].sort(), hooks)
    }
    for (const { id, application } of cluster.nodes) {
      await until(`${id} to learn the leader`, async () => application.news.at(-1)?.leader ?? null)
    }
  })
})

function commands({ application }: HookedNode): unknown[] {
  return application.effects.map(({ command }) => command)
}

function secret(): string {
  return `whsec_${randomBytes(32).toString('base64')}`
}
