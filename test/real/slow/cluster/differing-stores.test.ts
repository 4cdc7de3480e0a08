// A planted bug makes the store of one real process differ. The cluster reports it, continues, and is repaired by the
// advice that it gives.

import assert from 'node:assert/strict'
import { rename } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { compileText } from '../../../../scripts/build/compile.ts'
import { ClusterProcesses, patientElections, type Status } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { since } from '../../../../src/common/cluster-version.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { testBugs } from '../../../sim/bugs/single-tests.ts'

const ids = ['n1', 'n2', 'n3']

let cluster: ClusterProcesses
let client: Client

before(async () => {
  const faulty = await compileText('differing-store', "import './src/main.ts'", testBugs.wrongCount.patches)
  cluster = await ClusterProcesses.prepare({ size: 3, env: () => ({ ...patientElections, COMPARE_STORES_MS: '200' }) })
  cluster.start('n1')
  cluster.start('n2')
  cluster.start('n3', faulty)
  await cluster.serve()
  client = createClient({ url: cluster.get('n1').apiUrl })
  await until('the cluster version', async () =>
    (await client.status()).clusterVersion >= since.storeComparison ? true : null,
  )
})
after(async () => {
  await client.close()
  await cluster.close()
})

const differenceOf = ({ problems }: Status) => problems.find(({ name }) => name === 'stores-differ')
const textAt = async (id: string, path: string) => await (await fetch(cluster.get(id).apiUrl + path)).text()

function statusWhen(id: string, what: string, holds: (status: Status) => boolean): Promise<Status> {
  return until(`${id} to show ${what}`, async () => {
    const status = await cluster.status(id)
    return status !== null && holds(status) ? status : null
  })
}

async function addJob(queue: string): Promise<number> {
  return (await client.transaction({ then: [{ addJob: queue, data: 1 }] }, { timeoutMs: 30_000 })).index
}

async function letLead(id: string): Promise<void> {
  const leader = createClient({ url: (await cluster.leader()).apiUrl })
  await leader.transfer(id, { timeoutMs: 30_000 }).finally(() => leader.close())
}

async function allFoundEqualAfter(index: number): Promise<void> {
  for (const id of ids) {
    const status = await statusWhen(id, 'three equal stores', ({ store }) => {
      return (store?.comparison?.equalIndex ?? 0) > index && store?.comparison?.agreeing.length === 3
    })
    assert.equal(differenceOf(status), undefined)
  }
}

describe('a member with a bug in its store', () => {
  let equalIndex = 0

  it('is found equal until the bug strikes', async () => {
    await allFoundEqualAfter(await addJob('mails'))
    await until('the metric to agree with the status', async () => {
      equalIndex = (await client.status()).store?.comparison?.equalIndex ?? 0
      return (await textAt('n1', '/metrics')).includes(`\nraft_sidecar_stores_equal_index ${equalIndex}\n`) || null
    })
  })

  it('is named by every node in the status, the journal and the metrics, and all stay ready', async () => {
    const index = await addJob('poison')
    for (const id of ids) {
      const status = await statusWhen(id, 'that n3 differs', (each) => differenceOf(each)?.member === 'n3')
      const { severity, what = '' } = differenceOf(status) ?? {}
      const [, from, through] = /^The store of n3 began to differ .* between entries (\d+) and (\d+)\./.exec(what) ?? []
      // An entry of the leader itself may have caused one more comparison before the job.
      assert.ok(equalIndex <= Number(from) && Number(from) < index && index < Number(through), `${index}: ${what}`)
      assert.deepEqual([severity, status.acceptsWrites], ['critical', true])
      await until(`the journal of ${id}`, () => cluster.get(id).log.join('').includes(what) || null)
      const series = 'raft_sidecar_problem{name="stores-differ",severity="critical",member="n3"} 1'
      assert.ok((await textAt(id, '/metrics')).includes(series))
      assert.equal(await textAt(id, '/readyz'), 'ok\n')
    }
  })

  it('can still lead, and is replaced only after another member does', async () => {
    await letLead('n3')
    await addJob('mails')
    await statusWhen('n1', 'the advice to transfer', (each) => /transfer n[12]/.test(differenceOf(each)?.next ?? ''))
    await letLead('n1')
    await statusWhen('n1', 'the advice to replace', (each) =>
      /^Stop n3, run `raft-sidecar reset`/.test(differenceOf(each)?.next ?? ''),
    )
  })

  it('is equal again after it has joined with an empty directory', async () => {
    const { dataDir, peerAddress } = cluster.get('n3')
    await cluster.kill('n3')
    await rename(dataDir, `${dataDir}.old`)
    cluster.start('n3')
    // The cluster would add it automatically, but only after a minute.
    await until('n3 to be added', () => client.addMember(peerAddress, { force: true }).catch(() => null))
    await statusWhen('n3', 'its vote', ({ role }) => role === 'follower')
    await allFoundEqualAfter(await addJob('poison'))
    assert.deepEqual(cluster.surprises, [])
  })
})
