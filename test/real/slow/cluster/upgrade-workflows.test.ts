// Workflows through an upgrade from releases 0.5 to 0.8, on one node. Workers of both releases share one queue.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { sidecarProgram } from '../../../../scripts/build/compile.ts'
import { buildPreviousRelease, commitOfRelease } from '../../../../scripts/harness/previous-release.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import type { ReleaseName } from '../../../../scripts/release/list.ts'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import {
  type Client,
  createClient,
  type Job,
  type JobContext,
  type JobState,
} from '../../../../src/js/client/client.ts'
import { failure } from '../../../tools/client/client-kit.ts'

const ages = ['old', 'new'] as const
/** The first run of an order ends in a sleep, and the second one waits for children. */
const orders = ages.flatMap((first) =>
  ages.flatMap((second) =>
    ['before', 'after'].map((when) => ({ id: `${first}, then ${second} ${when} the upgrade`, first, second, when })),
  ),
)

test('workflows that began under release 0.5 finish on this one, with old and new workers', {
  skip: commitOfRelease('0.5.0') === '' && 'needs release 0.5.0 in the history',
}, async (t) => {
  const { clients, upgrade } = await startRelease(t, '0.5.0')
  const queue = clients.new.queue('orders')
  const works: string[] = []

  async function handle({ id }: Job, { step, sleep, children }: JobContext): Promise<unknown> {
    const cents = await step('charge', () => works.push(`charge ${id}`) && 990)
    await sleep('cool-off', '1h')
    const parts = await children('parts', [
      { queue: 'parts', data: 1 },
      { queue: 'parts', data: 2 },
    ])
    await sleep('review', 1)
    return await step('ship', () => works.push(`ship ${id}`) && [cents, parts])
  }

  /** Lets a worker of this age run these orders until they are in the state. */
  async function runUntil(state: JobState, age: (typeof ages)[number], chosen: typeof orders): Promise<void> {
    const worker = clients[age].queue('orders').work(handle, { slots: 4 })
    for (const { id } of chosen) await until(`${id} to be ${state}`, async () => (await queue.get(id))?.state === state)
    await worker.stop()
  }

  async function secondRuns(now: string): Promise<void> {
    for (const age of ages) {
      const chosen = orders.filter(({ second, when }) => second === age && when === now)
      for (const { id } of chosen) await queue.update(id, { delay: 0 })
      await runUntil('blocked', age, chosen)
    }
  }

  await t.test('this client runs workflows on a node of release 0.5', () => runOnOldNode(clients.new))
  for (const age of ages) {
    const chosen = orders.filter(({ first }) => first === age)
    for (const { id } of chosen) await queue.add(null, { id, attempts: 1 })
    await runUntil('delayed', age, chosen)
  }
  await secondRuns('before')
  await upgrade()
  await secondRuns('after')

  // Both workers make the remaining runs, in any mix.
  await Promise.all(ages.map((age) => clients[age].queue('orders').work(handle).ready))
  clients.old.queue<number>('parts').work(({ data }) => 2 * data)
  for (const { id } of orders) assert.deepEqual(await queue.result(id), [990, [2, 4]], id)
  assert.deepEqual(works.sort(), orders.flatMap(({ id }) => [`charge ${id}`, `ship ${id}`]).sort())
})

test('workflows that began under release 0.6 finish without a warning, with old and new workers', {
  skip: commitOfRelease('0.6.0') === '' && 'needs release 0.6.0 in the history',
}, async (t) => {
  const { clients, upgrade } = await startRelease(t, '0.6.0')
  const queue = clients.new.queue('orders')
  const ids = ages.flatMap((second) => ages.map((third) => `${second} ${third}`))
  const works: string[] = []
  const errors: unknown[] = []

  async function handle({ id }: Job, { step, sleep, waitFor }: JobContext): Promise<unknown> {
    await step('checkout', () => step('charge', () => works.push(`charge ${id}`)))
    const cents = await Promise.race([waitFor('paid', { timeout: '3d' }), sleep('reminder', '1d')])
    await step('dispatch', () => step('ship', () => works.push(`ship ${id}`)))
    return [cents, await waitFor('closed', { timeout: '3d' })]
  }

  async function runAll(age: (typeof ages)[number]): Promise<void> {
    const worker = clients[age].queue('orders').work(handle, { onError: (error) => errors.push(error) })
    await until('all orders to wait or end', async () => {
      const { delayed, done } = await queue.info()
      return delayed + done === ids.length
    })
    await worker.stop()
  }

  const choices = clients.new.queue('choices')
  choices.work((_, { waitForAny }) => waitForAny('answer', ['paid'], { timeout: '1h' }))
  await choices.add(null, { id: 'a', attempts: 1 })
  assert.match((await failure(choices.result('a'))).message, /waitForAny before cluster version 11/)
  await choices.send('a', 'paid', 990)
  for (const id of ids) await queue.add(null, { id, attempts: 1 })
  await runAll('old')

  await upgrade()
  for (const [turn, message] of ['paid', 'closed'].entries()) {
    for (const age of ages) {
      for (const id of ids.filter((one) => one.split(' ')[turn] === age)) await queue.send(id, message, message)
      await runAll(age)
    }
  }
  for (const id of ids) assert.deepEqual(await queue.result(id), ['paid', 'closed'], id)
  assert.deepEqual(works.sort(), ids.flatMap((id) => [`charge ${id}`, `ship ${id}`]).sort())
  // The race is worth one warning, from the new client.
  assert.deepEqual(
    errors.map((error) => Object(error).code),
    ['calls-overlap'],
  )
  await choices.retry('a')
  assert.deepEqual(await choices.result('a'), { name: 'paid', value: 990 })
})

test('workflows that began under release 0.7 finish with version 1, whichever version their worker has', {
  skip: commitOfRelease('0.7.0') === '' && 'needs release 0.7.0 in the history',
}, async (t) => {
  const { clients, upgrade } = await startRelease(t, '0.7.0')
  const versions = { none: {}, first: { version: 1 }, second: { version: 2 } }
  // An open wait may be all that shows that a job has begun.
  const ids = ['sleep', 'message', 'backoff', 'children'].flatMap((wait) => [wait, `charged ${wait}`])
  const works: string[] = []
  const errors: unknown[] = []
  let isUpgraded = false

  async function handle({ queue, id }: Job, { step, sleep, waitFor, children, version }: JobContext): Promise<number> {
    const work = (name: string) => step(name, () => works.push(`${name} ${queue} ${id}`))
    if (version >= 2) await work('check-stock')
    if (id.startsWith('charged')) await work('charge')
    if (id.endsWith('sleep')) await sleep('cool-off', '1h')
    if (id.endsWith('message')) await waitFor('paid', { timeout: '1h' })
    if (id.endsWith('backoff')) await step('book', () => assert(isUpgraded), { attempts: 2, minBackoff: '1h' })
    if (id.endsWith('children')) await children('parts', [{ queue: 'parts' }])
    await sleep('review', 1)
    await work('ship')
    return version
  }

  for (const name of Object.keys(versions)) {
    const queue = clients.old.queue(name)
    for (const id of ids) await queue.add(null, { id, attempts: 1 })
    const worker = queue.work(handle)
    await until('all orders to wait', async () => {
      const { delayed, blocked = 0 } = await queue.info()
      return delayed + blocked === ids.length
    })
    await worker.stop()
  }
  await t.test('this client pins and holds jobs on a node of release 0.7', () => holdOnOldNode(clients.new))
  await upgrade()
  isUpgraded = true

  assert.equal((await clients.new.queue('early').info()).oldestVersion, 2)
  clients.new.queue('parts').work(() => {})
  for (const [name, options] of Object.entries(versions)) {
    const queue = clients.new.queue(name)
    assert.equal((await queue.info()).oldestVersion, 1)
    for (const id of ids) {
      if (id.endsWith('message')) await queue.send(id, 'paid')
      else if (!id.endsWith('children')) await queue.update(id, { delay: 0 })
    }
    queue.work(handle, { ...options, onError: (error) => errors.push(error) })
    await until('all orders to end', async () => errors.length > 0 || (await queue.info()).done === ids.length)
    assert.deepEqual(errors, [])
    for (const id of ids) assert.equal(await queue.result(id), 1, `${name} ${id}`)
  }
  const all = Object.keys(versions).flatMap((name) => ids.map((id) => `${name} ${id}`))
  const charges = all.filter((order) => order.includes('charged')).map((order) => `charge ${order}`)
  assert.deepEqual(works.sort(), [...charges, ...all.map((order) => `ship ${order}`)].sort())
})

test('workflows that began under release 0.8 with calls in parallel finish on the same path', {
  skip: commitOfRelease('0.8.0') === '' && 'needs release 0.8.0 in the history',
}, async (t) => {
  const { clients, upgrade } = await startRelease(t, '0.8.0')
  const queue = clients.new.queue('orders')
  const works: string[] = []
  const codes: string[] = []
  const results = { all: [[2], 'paid', 'packed'], caught: 'refunded', race: 'reminded', unawaited: 'left' }
  const ids = Object.keys(results)

  async function handle({ id }: Job, { step, sleep, waitFor, children }: JobContext): Promise<unknown> {
    const work = (name: string) => step(name, () => works.push(`${name} ${id}`) && name)
    const parts = () => children('parts', [{ queue: 'parts', data: { size: 1, order: id } }])
    const paid = () => waitFor('paid', { timeout: '3d' })
    const decline = () => step('charge', () => assert.fail('declined'), { attempts: 1 })
    let result: unknown = 'left'
    if (id === 'all') result = await Promise.all([parts(), paid(), work('packed')])
    if (id === 'caught') result = await Promise.all([paid(), decline()]).catch(() => work('refunded'))
    if (id === 'race') result = await Promise.race([paid(), sleep('reminder', 1).then(() => work('reminded'))])
    if (id === 'unawaited') void parts()
    await waitFor('closed', { timeout: '3d' })
    await work('filed')
    return result
  }

  const options = { version: 1, onError: (error: unknown) => codes.push(Object(error).code) }
  for (const id of ids) await queue.add(null, { id, attempts: 1 })
  const worker = clients.old.queue('orders').work(handle, options)
  for (const id of ids) {
    const name = id === 'all' ? 'paid' : 'closed'
    await until(`${id} to wait`, async () => (await queue.get(id))?.waits?.some((wait) => wait.name === name))
  }
  await worker.stop()
  await upgrade()

  // The payment comes too late to change a path that has been chosen.
  for (const id of ids) for (const name of ['paid', 'closed']) await queue.send(id, name, name)
  queue.work(handle, options)
  assert.equal(await queue.result('unawaited'), 'left')
  clients.new.queue<{ order: string }>('parts').work(({ data }) => works.push(`part ${data.order}`) && 2)
  for (const [id, result] of Object.entries(results)) assert.deepEqual(await queue.result(id), result, id)
  await until('both children to be done', async () => (await clients.new.queue('parts').info()).done === 2)
  const once = ['packed all', 'part all', 'part unawaited', 'refunded caught', 'reminded race']
  assert.deepEqual(works.sort(), [...ids.map((id) => `filed ${id}`), ...once].sort())
  assert.ok(!codes.includes('job-held'), String(codes))
})

/** That release knows no hold, so the job only snoozes. It is left in a sleep, with version 2. */
async function holdOnOldNode(raft: Client): Promise<void> {
  const queue = raft.queue('early')

  /** Returns the works and the reports of one run. */
  async function run(version: number, steps: readonly string[]): Promise<string[]> {
    const seen: string[] = []
    async function handle(_: Job, context: JobContext): Promise<void> {
      for (const name of steps) {
        await context.step(name, () => seen.push(`${name} in version ${context.version}`))
        await context.sleep(`after-${name}`, '1h')
      }
    }
    await queue.update('a', { delay: 0 })
    const worker = queue.work(handle, { version, onError: (error) => seen.push(Object(error).code) })
    await until('the job to wait', async () => (await queue.get('a'))?.state === 'delayed')
    await worker.stop()
    return seen
  }

  await queue.add(null, { id: 'a', attempts: 1, delay: '1h' })
  assert.deepEqual(await run(2, ['ship']), ['ship in version 2'])
  assert.deepEqual(await run(1, ['ship', 'bill']), [])
  assert.deepEqual(await run(2, ['check-stock', 'ship']), ['job-held'])
  assert.deepEqual(await run(3, ['ship', 'bill']), ['bill in version 2'])
}

async function startRelease(t: TestContext, name: ReleaseName) {
  const release = await buildPreviousRelease(commitOfRelease(name))
  const cluster = await ClusterProcesses.start({ size: 1, program: release.program })
  const options = { url: cluster.get('n1').apiUrl, onError() {} }
  const released = await import(pathToFileURL(join(release.directory, 'dist/client.mjs')).href)
  const clients = { old: released.createClient(options) as Client, new: createClient(options) }
  t.after(() => Promise.all([clients.old.close(), clients.new.close()]).finally(() => cluster.close()))
  await cluster.serve()
  async function upgrade(): Promise<void> {
    await cluster.kill('n1', 'SIGTERM')
    cluster.start('n1', sidecarProgram)
    await until('the newest version', async () => (await cluster.status('n1'))?.clusterVersion === newestVersion)
  }
  return { clients, upgrade }
}

/** All but messages works, with the finishes of that release. */
async function runOnOldNode(raft: Client): Promise<void> {
  const queue = raft.queue('early')
  let tries = 0
  const workers = [
    raft.queue('early-parts').work(() => 'part'),
    queue.work(async ({ id }, { step, children, waitFor }) => {
      if (id === 'message') await waitFor('paid', { timeout: '1h' })
      await step('ship', () => assert(++tries > 2, 'no truck'), { attempts: 2, minBackoff: 1 })
      return await children('parts', [{ queue: 'early-parts' }])
    }),
  ]
  await queue.add(null, { id: 'message', attempts: 2, minBackoff: 0 })
  assert.match((await failure(queue.result('message'))).message, /cluster version 10/)
  await queue.add(null, { id: 'ship' })
  assert.match((await failure(queue.result('ship'))).message, /no truck/)
  assert.deepEqual([(await queue.get('message'))?.attempts, (await queue.get('ship'))?.attempts, tries], [2, 1, 2])
  await queue.retry('ship')
  assert.deepEqual(await queue.result('ship'), ['part'])
  await Promise.all(workers.map((worker) => worker.stop()))
}
