// Three real sidecars with three inventories in Python. Every acknowledged move is applied once on all three, whatever
// is killed.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { ServiceProcess, whyNoPython } from '../../../tools/apps/service-process.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'

const secrets = `whsec_${Buffer.from('of the inventory cluster').toString('base64')}`

/** Sends a move to one instance after the other, under the same key, until it succeeds. */
async function insist(inventories: readonly ServiceProcess[], turn: number, quantity: number): Promise<void> {
  for (let attempt = 0; ; attempt++) {
    const inventory = inventories[(turn + attempt) % inventories.length] as ServiceProcess
    const answer = await inventory.post('/articles/bolt/receive', { quantity }, `move-${turn}`).catch(() => null)
    if (answer?.status === 200) return
    await sleep(20)
  }
}

async function stockOn(inventory: ServiceProcess): Promise<unknown> {
  return await until('an answer after the barrier', async () => {
    const { status, body } = await inventory.get('/articles/bolt')
    return status === 200 ? (body as { readonly stock: number }).stock : null
  })
}

describe('three inventories beside three sidecars', { skip: whyNoPython(), timeout: 180_000 }, () => {
  it('apply every acknowledged move once, although an inventory, the leader and a database are lost', async (t) => {
    const ports = await freePorts(3)
    const cluster = await ClusterProcesses.start({
      size: 3,
      env: (_id, at) => ({
        APP_URL: `http://127.0.0.1:${ports[at]}/raft`,
        APP_SECRET: secrets,
        SNAPSHOT_THRESHOLD: '20',
        MAX_LOG_ENTRIES: '20',
      }),
    })
    t.after(() => cluster.close())
    const directories = await Promise.all(ports.map(() => temporaryDirectory(t)))
    const open = (at: number) => {
      const { apiUrl } = cluster.sidecars[at] as { readonly apiUrl: string }
      const options = { port: ports[at] as number, sidecarUrl: apiUrl, secrets }
      return ServiceProcess.inventory(t, directories[at] as string, options)
    }
    const inventories = await Promise.all(ports.map((_, at) => open(at)))
    const leader = await cluster.leader()
    const moves = Array.from({ length: 120 }, (_, at) => at + 1)
    let next = 0
    let done = 0
    const work = Promise.all(
      Array.from({ length: 6 }, async () => {
        for (let turn = next++; turn < moves.length; turn = next++) {
          await insist(inventories, turn, moves[turn] as number)
          done++
        }
      }),
    )
    await until('a third of the moves', async () => (done >= 40 ? true : null))
    const at = cluster.sidecars.findIndex(({ id }) => id !== leader.id)
    await (inventories[at] as ServiceProcess).stop('SIGKILL')
    inventories[at] = await open(at)
    await until('two thirds of the moves', async () => (done >= 80 ? true : null))
    await cluster.kill(leader.id)
    cluster.start(leader.id)
    await work
    const expected = moves.reduce((sum, quantity) => sum + quantity, 0)
    assert.deepEqual(await Promise.all(inventories.map(stockOn)), [expected, expected, expected])

    await (inventories[at] as ServiceProcess).stop('SIGKILL')
    directories[at] = await temporaryDirectory(t)
    inventories[at] = await open(at)
    // No command was delivered since the loss, so the read itself has to detect it and wait until the state is
    // restored.
    assert.equal(await stockOn(inventories[at] as ServiceProcess), expected)

    const { machine } = await until('the status of the leader', async () => cluster.status((await cluster.leader()).id))
    assert.deepEqual(machine?.findings, [])
  })
})
