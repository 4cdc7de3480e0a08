// The end of a run: the load stops, all accepted work ends, and the run records what the cluster holds.

import { finalAuditOf } from './checkers/bank.ts'
import { laggardsOf } from './checkers/commands.ts'
import { falseReportsOf } from './checkers/digests.ts'
import { eventsOf } from './history.ts'
import { effectPrefix, queues, receiptPrefix, scheduleName } from './programs/settings.ts'
import type { Cluster } from './site/cluster.ts'
import type { Machine } from './site/machine.ts'
import { recordStores } from './site/stores.ts'

export async function settle(cluster: Cluster): Promise<void> {
  const { history, members } = cluster
  const ids = members.map(({ id }) => id)
  await finishWork(cluster)
  await untilStoresAgree(cluster)
  if (cluster.receiver === 'listener')
    await cluster.until('the listeners to hear all commands', () => laggardsOf(history.read(), ids).length === 0)
  else await untilInstancesAgree(cluster)
  await cluster.until('all members to have a snapshot at the same index', async () => {
    await Promise.all(members.map((machine) => machine.client.barrier()))
    const indexes = await recordStores(cluster, 10_000)
    return indexes.every((index) => index !== null && index === indexes[0])
  })
  for (const { key, createdIndex, modifiedIndex } of await listKeys(cluster, receiptPrefix)) {
    const [data = '', job = '', token] = key.slice(receiptPrefix.length).split('/')
    history.record('receipt', '', { job, data, token: Number(token), createdIndex, modifiedIndex })
  }
  for (const { key, value, createdIndex, modifiedIndex } of await listKeys(cluster, effectPrefix)) {
    const name = key.slice(effectPrefix.length, key.indexOf('@'))
    history.record('effect', '', { name, value, isRewritten: createdIndex !== modifiedIndex })
  }
  history.record('settled', '', { members: ids })
}

async function finishWork(cluster: Cluster): Promise<void> {
  const { history, members, receiver } = cluster
  const { client } = members[0] as Machine
  const callers = members.flatMap(({ worker, application }) =>
    receiver === 'machine' ? [worker, application] : worker,
  )
  for (const caller of callers) caller.send('quiet')
  await cluster.until('the clients to end', () => eventsOf(history.read(), 'quiet').length >= callers.length)
  const transfers = finalAuditOf(history.read())?.output.transfers ?? 0
  await cluster.until(
    'a notice of each transfer',
    async () => (await listKeys(cluster, `${effectPrefix}notice/`)).length >= transfers,
  )
  await cluster.ask('the end of the schedule', (member) => member.client.unschedule(scheduleName))
  for (const name of Object.values(queues)) {
    await cluster.until(`all jobs of the queue ${name} to be finished`, async () => {
      const { waiting, delayed, running, blocked } = await client.queue(name).info()
      return waiting + delayed + running + blocked === 0
    })
  }
  await Promise.all(members.map(({ worker }) => worker.stop('SIGTERM')))
}

async function untilStoresAgree(cluster: Cluster): Promise<void> {
  const { history, members } = cluster
  const { client } = members[0] as Machine
  const calmIndex = Math.max(0, ...eventsOf(history.read(), 'compared').map(({ index }) => index))
  await cluster.until('all members to be found equal after the faults', async () => {
    // Only a write leads to another comparison.
    await client.kv.delete('nothing')
    const found = (await cluster.observe()).map((status) => status?.store?.comparison)
    const isEqual = (each: (typeof found)[number]) =>
      (each?.equalIndex ?? 0) > calmIndex && members.every(({ id }) => each?.agreeing.includes(id))
    return found.every(isEqual) || falseReportsOf(history.read()).length > 0
  })
}

async function untilInstancesAgree(cluster: Cluster): Promise<void> {
  const { history, members } = cluster
  const { client } = members[0] as Machine
  await cluster.until('the applications to be found equal', async () => {
    if (falseReportsOf(history.read()).length > 0) return true
    const { outcome, index } = await client.compareInstances({ timeoutMs: 10_000 })
    const { members: reported } = await client.status()
    const isEqual = outcome === 'equal' && reported.every(({ report }) => (report?.instance?.sharedIndex ?? 0) > 0)
    if (isEqual) history.record('agreed', '', { index: index ?? 0 })
    return isEqual
  })
}

function listKeys(cluster: Cluster, prefix: string) {
  return cluster.ask(`the keys below ${prefix}`, async ({ client }) => {
    const items = []
    for await (const item of client.kv.list({ prefix })) items.push(item)
    return items
  })
}
