// Lists with filters, and changes of all jobs that match.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { StreamSlots } from '../../../../../src/server/api/http/stream-slots.ts'
import { filterOf } from '../../../../../src/server/api/jobs/job-filter.ts'
import { JobSearches } from '../../../../../src/server/api/jobs/job-searches.ts'
import { linesType, startStoreApi, startTime } from '../../../../tools/api/store-api.ts'
import { newStore } from '../../../../tools/store/store-kit.ts'

async function start(t: TestContext, setup = {}) {
  const api = await startStoreApi(t, setup)
  const { ok, kit } = api
  const jobs = () => kit.node.store.queues.get('q')?.jobs
  const change = (...changes: readonly object[]) =>
    ok('POST /v1/transactions/batch', changes.map((one) => JSON.stringify({ then: [one] })).join('\n'), linesType)
  const add = (...all: readonly object[]) => change(...all.map((job) => ({ addJob: 'q', data: null, ...job })))

  /** Starts all waiting jobs, and ends each with the fields that `outcomeOf` gives. */
  async function finishAll(outcomeOf: (id: string) => object): Promise<void> {
    const worker = await api.open()
    await ok(`POST /v1/jobs/q/work?slots=5000&session=${worker.id}`)
    await api.pass(100)
    await ok(`POST /v1/jobs/q/work?slots=0&session=${worker.id}`)
    const running = jobs()?.byState.running.all() ?? []
    await change(...running.map(({ id, runs }) => ({ finishJob: id, token: runs.token, ...outcomeOf(id) })))
  }

  /** Reads all pages. */
  async function ids(query: string): Promise<string> {
    let found = ''
    for (let after = ''; ;) {
      const page = await ok(`GET /v1/jobs/q?limit=2&count=true&${query}${after}`)
      found += page.jobs.map(({ id }: { id: string }) => id).join('')
      if (!page.more) return `${found} ${page.count}`
      after = `&after=${page.next}`
    }
  }
  return { ...api, jobs, change, add, finishAll, ids }
}

type Api = Awaited<ReturnType<typeof start>>

function numbered(count: number, fields: (at: number) => object = () => ({})) {
  return Array.from({ length: count }, (_, at) => ({ id: `j${at}`, ...fields(at) }))
}

test('a list takes each filter and each order, over pages and with a count', async (t) => {
  const { add, finishAll, pass, ids } = await start(t)
  await add({ id: 'a', name: 'x', data: 'Müller' }, { id: 'b', group: 'g' }, { id: 'c', unique: 'u' })
  await finishAll((id) => (id === 'b' ? { error: 'No MÜLLER', retryIn: 'never' } : { result: id === 'c' && 'müller' }))
  await pass(1000)
  await add({ id: 'd', name: 'x', group: 'g' }, { id: 'e', delay: '1h', data: 'Müller' }, { id: 'f' })
  const later = new Date(Date.parse(startTime) + 1100).toISOString()
  for (const [query, expected] of Object.entries({
    '': 'dfebac 6',
    'order=oldest': 'abcdfe 6',
    'order=newest': 'efdcba 6',
    'state=done&order=newest': 'ca 2',
    'name=x': 'da 2',
    'name=x&group=g': 'd 1',
    'unique=u': 'c 1',
    'search=mueller': 'ebac 4',
    'search=mueller&order=newest': 'ecba 4',
    'search=null': 'dfbc 4',
    [`from=${later}`]: 'dfe 3',
    [`from=${later}&order=newest`]: 'efd 3',
    [`to=${later}`]: 'bac 3',
    [`to=${later}&order=newest`]: 'cba 3',
    'group=other': ' 0',
  }))
    assert.equal(await ids(query), expected, query)
})

test('a change without a filter, or with an empty or impossible one, is refused', async (t) => {
  const { add, refuses, ids } = await start(t)
  await add({ id: 'a', delay: '1h' })
  for (const route of ['POST /v1/jobs/q/cancel', 'POST /v1/jobs/q/run', 'DELETE /v1/jobs/q']) {
    await refuses(/^400 .*Say which jobs/, `${route}?timeout=1s`)
    for (const query of ['group=', 'search=+', 'name=', 'from=', 'to=today', 'grup=g', 'limit=1'])
      await refuses(/^400 invalid-parameter/, `${route}?state=delayed&${query}`)
    await refuses(/^400 .*takes no body/, `${route}?state=delayed`, { group: 'g' })
  }
  await refuses(/takes delayed or failed/, 'POST /v1/jobs/q/retry?state=done')
  await refuses(/swap them/, 'GET /v1/jobs/q?from=2027-01-02T00:00Z&to=2027-01-01T00:00Z')
  assert.equal(await ids('state=delayed'), 'a 1')
})

for (const [kind, fields] of Object.entries({ 'without groups': {}, 'with a group': { group: 'g' } })) {
  test(`waiting jobs ${kind} are listed and counted by priority, from any offset`, async (t) => {
    const { add, ok } = await start(t)
    const priorities = [0, -1, 5, 0, 5, -1]
    await add(...[...'abcdef'].map((id, at) => ({ id, priority: priorities[at], ...(id === 'd' && fields) })))
    await add({ id: 'g', delay: '1h', priority: 5 })
    for (const [query, expected] of Object.entries({
      'order=first-to-start': 'ceadbf 6',
      'order=last-to-start': 'fbdaec 6',
      'order=first-to-start&offset=1&limit=3': 'ead 6',
      'order=last-to-start&offset=1&limit=3': 'bda 6',
      'order=first-to-start&maxPriority=0&offset=1': 'dbf 4',
      'order=last-to-start&minPriority=0&maxPriority=0&offset=1': 'a 2',
      'order=last-to-start&maxPriority=-1&offset=2': ' 2',
      'order=first-to-start&minPriority=1&offset=2': ' 2',
      'order=first-to-start&search=e': 'e 1',
      'minPriority=5&offset=1': 'eg 3',
      'state=waiting&offset=4': 'ef 6',
      'state=waiting&order=newest&offset=4': 'ba 6',
      'state=waiting&order=newest&offset=6': ' 6',
      'state=waiting&offset=7': ' 6',
      'offset=5': 'fg 7',
    })) {
      const idsOf = ({ jobs }: { jobs: { id: string }[] }) => jobs.map(({ id }) => id).join('')
      const [counted, plain] = [await ok(`GET /v1/jobs/q?count=true&${query}`), await ok(`GET /v1/jobs/q?${query}`)]
      assert.equal(`${idsOf(counted)} ${counted.count}`, expected, query)
      assert.equal(idsOf(plain), idsOf(counted), query)
    }
    assert.deepEqual((await ok('GET /v1/queues/q?priorities=0,-1,3')).waitingByPriority, { 0: 2, '-1': 2, 3: 0 })
  })
}

test('a list refuses an offset, an order or priorities that it cannot serve', async (t) => {
  const { refuses } = await start(t)
  await refuses(/takes waiting/, 'GET /v1/jobs/q?order=first-to-start&state=done')
  await refuses(/does not go with/, 'GET /v1/jobs/q?offset=1&after=done.1.1')
  await refuses(/whole number/, 'GET /v1/jobs/q?offset=-1')
  await refuses(/swap them/, 'GET /v1/jobs/q?minPriority=2&maxPriority=1')
  await refuses(/whole number/, 'GET /v1/queues/q?priorities=1,high')
})

test('one read gives many jobs by their ids, as far as they fit into an answer', async (t) => {
  const { add, ok } = await start(t)
  await add({ id: 'a' }, { id: 'b' })
  const read = async (ids: readonly string[]): Promise<({ id: string } | null)[]> =>
    (await ok('POST /v1/jobs/q/read', { ids })).jobs
  assert.deepEqual(
    (await read(['b', 'x', 'a'])).map((job) => job?.id),
    ['b', undefined, 'a'],
  )
  await add({ id: 'large', data: 'x'.repeat(60_000) })
  assert.equal((await read(Array(100).fill('large'))).length, 69)
})

test('each change reaches only the jobs that match and that it concerns', async (t) => {
  const { add, finishAll, ok, ids } = await start(t)
  await add(...['a', 'b', 'c', 'd'].map((id) => ({ id, name: id === 'd' ? 'y' : 'x' })))
  await finishAll((id) => (id === 'c' ? { result: 1 } : { error: 'no', retryIn: id === 'b' ? '1h' : 'never' }))
  await add({ id: 'e', name: 'x', delay: '1h' }, { id: 'f', name: 'y', delay: '1h' })
  assert.deepEqual([await ok('POST /v1/jobs/q/retry?name=x'), await ids('state=waiting')], [{ count: 2 }, 'ba 2'])
  assert.deepEqual([await ok('POST /v1/jobs/q/run?name=x'), await ids('state=delayed')], [{ count: 1 }, 'f 1'])
  assert.deepEqual([await ok('POST /v1/jobs/q/cancel?name=x'), await ids('state=done')], [{ count: 3 }, 'c 1'])
  assert.deepEqual([await ok('DELETE /v1/jobs/q?name=y'), await ids('name=y&state=cancelled')], [{ count: 2 }, 'f 1'])
  assert.deepEqual([await ok('DELETE /v1/jobs/q?name=x'), await ids('')], [{ count: 4 }, 'f 1'])
})

/** Runs `act` before each of the next proposals of a change of many jobs. */
function beforeProposals(t: TestContext, { kit }: Api, count: number, act: () => Promise<unknown>): void {
  const proposeBatch = kit.node.proposeBatch.bind(kit.node)
  let isActing = false
  t.mock.method(kit.node, 'proposeBatch', async (...given: Parameters<typeof proposeBatch>) => {
    if (!isActing && count-- > 0) {
      isActing = true
      await act()
      isActing = false
    }
    return await proposeBatch(...given)
  })
}

test('a job that changes between the search and the entry is left alone only if it no longer matches', async (t) => {
  const api = await start(t)
  const { add, change, ok, ids } = api
  await add({ id: 'a', data: 'old' }, { id: 'b', data: 'old' }, { id: 'c', data: 'old' })
  beforeProposals(t, api, 1, () =>
    change({ updateJob: 'a', queue: 'q', data: 'new' }, { updateJob: 'b', queue: 'q', delay: '1h' }),
  )
  assert.deepEqual(await ok('POST /v1/jobs/q/cancel?search=old'), { count: 2, skipped: 1 })
  assert.deepEqual([await ids('state=waiting'), await ids('state=cancelled')], ['a 1', 'bc 2'])
})

for (const request of ['POST /v1/jobs/q/cancel?name=x', 'DELETE /v1/jobs/q?name=x']) {
  test(`${request} reaches a running job that saves progress before every proposal`, async (t) => {
    const api = await start(t)
    await api.add({ id: 'a', name: 'x' })
    await api.ok(`POST /v1/jobs/q/work?slots=1&session=${(await api.open()).id}`)
    await api.pass(100)
    beforeProposals(t, api, 1000, () => api.change({ updateJob: 'a', queue: 'q', meta: { progress: 1 } }))
    assert.deepEqual([await api.ok(request), await api.ids('state=cancelled')], [{ count: 1 }, 'a 1'])
  })
}

test('a waiting job that changes before every proposal cannot keep a request going', async (t) => {
  const api = await start(t)
  await api.add({ id: 'a', name: 'x' })
  beforeProposals(t, api, 1000, () => api.change({ updateJob: 'a', queue: 'q', meta: { seen: 1 } }))
  assert.deepEqual(await api.ok('POST /v1/jobs/q/cancel?name=x'), { count: 0, skipped: 1 })
})

for (const query of ['', '?state=failed']) {
  test(`a retry ${query ? 'with' : 'without'} a filter takes the newest failed job of a unique key`, async (t) => {
    const { add, finishAll, ok, ids } = await start(t)
    for (const job of [{ id: 'a', unique: 'u' }, { id: 'b', unique: 'u' }, { id: 'c', unique: 'u' }, { id: 'd' }]) {
      await add(job)
      await finishAll(() => ({ error: 'no', retryIn: 'never' }))
    }
    assert.deepEqual(await ok(`POST /v1/jobs/q/retry${query}`), { count: 2, skipped: 2 })
    assert.deepEqual([await ids('state=waiting'), await ids('state=failed')], ['cd 2', 'ab 2'])
  })
}

test('a retry of all reaches the jobs after a whole entry of jobs whose unique key is in use', async (t) => {
  const { add, finishAll, ok, jobs } = await start(t)
  await add(...numbered(1300, (at) => (at < 1100 ? { unique: `u${at}` } : {})))
  await finishAll(() => ({ error: 'no', retryIn: 'never' }))
  await add(...numbered(1100, (at) => ({ id: `k${at}`, unique: `u${at}` })))
  assert.equal(jobs()?.byState.failed.size, 1300)
  assert.deepEqual(await ok('POST /v1/jobs/q/retry'), { count: 200, skipped: 1100 })
})

const never = new AbortController().signal
const everything = { queue: 'q', filter: filterOf({}), after: null, isLong: true, signal: never }

for (const order of ['by-state', 'oldest', 'newest'] as const) {
  test(`a search in the order ${order} meets each job once, while jobs change and the store is replaced`, async (t) => {
    const { add, change, finishAll, kit, pass } = await start(t)
    const added = numbered(1500, (at) => (at % 3 === 0 ? { delay: '1h' } : {}))
    await add(...added)
    const node = { store: kit.node.store }
    const found: string[] = []
    for await (const { id } of new JobSearches(node, new StreamSlots(1), never).find({ ...everything, order })) {
      found.push(id)
      if (found.length === 300) await finishAll(() => ({ result: 1 }))
      if (found.length === 600) await pass(1000).then(() => add({ id: 'new' }))
      if (found.length === 700) await change(...added.map((job) => ({ deleteJob: job.id, queue: 'q' })))
      if (found.length === 1000) node.store = newStore()
    }
    assert.deepEqual(found.sort(), added.map(({ id }) => id).sort())
  })
}

test('searches pause inside a large job, stop when their clients leave, and pass their places on', async (t) => {
  const { add, kit } = await start(t)
  await add({ id: 'a', data: `${'x'.repeat(60_000)} end` })
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs++)
  const searches = new JobSearches(kit.node, new StreamSlots(20), never)
  const search = { ...everything, order: 'oldest', filter: filterOf({ search: 'end' }) } as const
  const left = new AbortController()
  const leaving = Array.from({ length: 19 }, () => searches.find({ ...search, signal: left.signal }).next())
  const staying = searches.find(search).next()
  await assert.rejects(searches.find(search).next(), { code: 'too-many-streams' })
  setImmediate(() => left.abort())
  await Promise.all(leaving.map((next) => assert.rejects(next, /closed its connection/)))
  assert.equal((await staying).value?.id, 'a')
})
