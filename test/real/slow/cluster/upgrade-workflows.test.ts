// Workflows that the nodes and workers of releases 0.5 to 0.8 have left open finish on the same path. Each handler is
// the one that those workers ran.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { type Client, createClient, type Job, type JobContext } from '../../../../src/js/client/client.ts'
import { prepareCase } from '../../../tools/recorded/cases.ts'

/** A recorded wait must still be open when the test runs. */
const long = '3650d'

/** The client closes first, while its node still answers. */
async function startFrom(t: TestContext, release: string): Promise<Client> {
  let raft: Client | undefined
  t.after(() => raft?.close())
  const cluster = await prepareCase(t, `${release}-workflows`)
  raft = createClient({ url: cluster.start('n1').apiUrl, onError() {} })
  await cluster.serve()
  return raft
}

test('workflows that release 0.5 has left in a sleep, or waiting for children, finish', async (t) => {
  const raft = await startFrom(t, '0.5')
  const queue = raft.queue('orders')
  const works: string[] = []

  async function handle({ id }: Job, { step, sleep, children }: JobContext): Promise<unknown> {
    const cents = await step('charge', () => works.push(`charge ${id}`) && 990)
    await sleep('cool-off', long)
    const parts = await children('parts', [
      { queue: 'parts', data: 1 },
      { queue: 'parts', data: 2 },
    ])
    await sleep('review', 1)
    return await step('ship', () => works.push(`ship ${id}`) && [cents, parts])
  }

  await queue.update('asleep', { delay: 0 })
  queue.work(handle)
  raft.queue<number>('parts').work(({ data }) => works.push(`part ${data}`) && 2 * data)
  for (const id of ['asleep', 'blocked']) assert.deepEqual(await queue.result(id), [990, [2, 4]], id)
  assert.deepEqual(works.sort(), ['part 1', 'part 1', 'part 2', 'part 2', 'ship asleep', 'ship blocked'])
})

test('a workflow that release 0.6 has left in a race, after nested steps, finishes', async (t) => {
  const queue = (await startFrom(t, '0.6')).queue('orders')
  const works: string[] = []
  const codes: string[] = []

  async function handle(_: Job, { step, sleep, waitFor }: JobContext): Promise<unknown> {
    await step('checkout', () => step('charge', () => works.push('charge')))
    const cents = await Promise.race([waitFor('paid', { timeout: long }), sleep('reminder', '3000d')])
    await step('dispatch', () => step('ship', () => works.push('ship')))
    return [cents, await waitFor('closed', { timeout: long })]
  }

  queue.work(handle, { onError: (error) => codes.push(Object(error).code) })
  await queue.send('a', 'paid', 'paid')
  await until('the last wait', async () => (await queue.get('a'))?.waits?.some(({ name }) => name === 'closed'))
  await queue.send('a', 'closed', 'closed')
  assert.deepEqual(await queue.result('a'), ['paid', 'closed'])
  assert.deepEqual(works, ['ship'])
  assert.deepEqual(codes, [])
})

test('workflows that began under release 0.7 finish with version 1, whichever version their worker has', async (t) => {
  const raft = await startFrom(t, '0.7')
  const versions = { none: {}, first: { version: 1 }, second: { version: 2 } }
  // An open wait may be all that shows that a job has begun.
  const ids = ['sleep', 'message', 'backoff', 'children'].flatMap((wait) => [wait, `charged ${wait}`])
  const works: string[] = []
  const errors: unknown[] = []

  async function handle({ queue, id }: Job, { step, sleep, waitFor, children, version }: JobContext): Promise<number> {
    const work = (name: string) => step(name, () => works.push(`${name} ${queue} ${id}`))
    if (version >= 2) await work('check-stock')
    if (id.startsWith('charged')) await work('charge')
    if (id.endsWith('sleep')) await sleep('cool-off', long)
    if (id.endsWith('message')) await waitFor('paid', { timeout: long })
    // Its first try has failed.
    if (id.endsWith('backoff')) await step('book', () => {}, { attempts: 2, minBackoff: long, maxBackoff: long })
    if (id.endsWith('children')) await children('parts', [{ queue: 'parts' }])
    await sleep('review', 1)
    await work('ship')
    return version
  }

  raft.queue('parts').work(() => {})
  for (const [name, options] of Object.entries(versions)) {
    const queue = raft.queue(name)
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
  const shipments = Object.keys(versions).flatMap((name) => ids.map((id) => `ship ${name} ${id}`))
  assert.deepEqual(works.sort(), shipments.sort())
})

test('workflows that began under release 0.8 with calls in parallel finish on the same path', async (t) => {
  const raft = await startFrom(t, '0.8')
  const queue = raft.queue('orders')
  const works: string[] = []
  const codes: string[] = []
  const results = { all: [[2], 'paid', 'packed'], caught: 'refunded', race: 'reminded', unawaited: 'left' }
  const ids = Object.keys(results)

  // The job `all` waits for "paid", and the others for "closed".
  async function handle({ id }: Job, { step, sleep, waitFor, children }: JobContext): Promise<unknown> {
    const work = (name: string) => step(name, () => works.push(`${name} ${id}`) && name)
    const parts = () => children('parts', [{ queue: 'parts', data: { size: 1, order: id } }])
    const paid = () => waitFor('paid', { timeout: long })
    const decline = () => step('charge', () => assert.fail('declined'), { attempts: 1 })
    let result: unknown = 'left'
    if (id === 'all') result = await Promise.all([parts(), paid(), work('packed')])
    if (id === 'caught') result = await Promise.all([paid(), decline()]).catch(() => work('refunded'))
    if (id === 'race') result = await Promise.race([paid(), sleep('reminder', 1).then(() => work('reminded'))])
    if (id === 'unawaited') void parts()
    await waitFor('closed', { timeout: long })
    await work('filed')
    return result
  }

  // The payment comes too late to change a path that has been chosen.
  for (const id of ids) for (const name of ['paid', 'closed']) await queue.send(id, name, name)
  queue.work(handle, { onError: (error) => codes.push(Object(error).code) })
  assert.equal(await queue.result('unawaited'), 'left')
  raft.queue<{ order: string }>('parts').work(({ data }) => works.push(`part ${data.order}`) && 2)
  for (const [id, result] of Object.entries(results)) assert.deepEqual(await queue.result(id), result, id)
  await until('both children to be done', async () => (await raft.queue('parts').info()).done === 2)
  assert.deepEqual(works.sort(), [...ids.map((id) => `filed ${id}`), 'part all', 'part unawaited'].sort())
  assert.ok(!codes.includes('job-held'), String(codes))
})
