// A node with a heap of 256 MiB gets bursts of every route that can return a large answer, from readers that are fast,
// slow and stuck. It keeps serving writes, probes and an operator, and every reader that reads gets a whole answer.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { callMessage, upgradeHeaders } from '../../../alone/api/channel/raw-channel.ts'
import { readDocument } from '../../../tools/api/described.ts'
import { openEvents } from '../../../tools/api/event-source.ts'
import { RawReader, type RawRequest } from '../../../tools/api/raw-reader.ts'
import { Random } from '../../../tools/random.ts'
import { soakTest } from '../../../tools/variants.ts'

/** The apostrophe makes each character take two bytes of heap. */
const text = (length: number) => '’'.padEnd(length, 'x')
const numbers = (length: number) => Array.from({ length }, (_, at) => at)
const ids = numbers(50).map(String)
const wait = 'timeout=60s'
const lines = { 'content-type': 'application/x-ndjson' }

interface Burst extends RawRequest {
  /** Bytes that a reader of an endless answer takes. */
  readonly endsAfter?: number
  /** The least size of a successful answer, which shows that the data of this test reaches the route. */
  readonly atLeast?: number
}

const page = (target: string, more: Partial<Burst> = {}): Burst => ({ target, atLeast: 3_500_000, ...more })
const stream = (target: string, endsAfter = 1): Burst => ({
  target,
  endsAfter,
  headers: { accept: 'text/event-stream' },
})

/** The requests for each operation of the OpenAPI document whose answer can be large. */
const large: Readonly<Record<string, readonly Burst[]>> = {
  listKeys: [page(`GET /v1/kv?prefix=k/&${wait}`), stream('GET /v1/kv?prefix=k/', 4_000_000)],
  getKey: [page(`GET /v1/kv/one?${wait}`, { atLeast: 900_000 })],
  getKeys: [page(`POST /v1/reads?${wait}`, { body: JSON.stringify({ keys: ids.map((id) => `k/${id}`) }) })],
  listJobs: [page(`GET /v1/jobs/big?${wait}`), page(`GET /v1/jobs/big?search=x&${wait}`)],
  readJobs: [page(`POST /v1/jobs/big/read?${wait}`, { body: JSON.stringify({ ids }) })],
  findJobs: [page(`GET /v1/jobs?search=x&${wait}`, { atLeast: 900_000 })],
  getJob: [page(`GET /v1/jobs/flow/parent?${wait}`, { atLeast: 900_000 })],
  addJob: [page(`POST /v1/jobs/flow?id=parent&wait=finished&timeout=5s`, { body: '1', atLeast: 900_000 })],
  listChildren: [page(`GET /v1/jobs/families/parent/children?${wait}`)],
  listQueues: [page(`GET /v1/queues?${wait}`, { atLeast: 200_000 })],
  listSchedules: [page(`GET /v1/schedules?${wait}`)],
  getSchedule: [page(`GET /v1/schedules/s0?${wait}`, { atLeast: 900_000 })],
  readCommands: [page(`GET /v1/commands?${wait}`, { atLeast: 900_000 }), stream('GET /v1/commands', 4_000_000)],
  recentCommands: [
    page(`GET /v1/commands/recent?${wait}`, { atLeast: 50 }),
    page(`GET /v1/commands/recent?search=unknown&${wait}`, { atLeast: 50 }),
  ],
  propose: [page(`POST /v1/commands?${wait}`, { body: '200000', atLeast: 200_000 })],
  proposeBatch: [page(`POST /v1/commands/batch?${wait}`, { body: '1e5\n1e5', headers: lines, atLeast: 200_000 })],
  downloadSnapshot: [page(`GET /v1/snapshot?${wait}`)],
  downloadLog: [page(`GET /v1/backups/log?from=FIRST&${wait}`, { atLeast: 900_000 })],
  status: [{ target: `GET /v1/status?${wait}` }],
  metrics: [{ target: 'GET /metrics' }],
  jobHistory: [{ target: `GET /v1/job-history?range=day&queues=${ids.map((id) => `q${id}`)}` }],
  listSessions: [{ target: `GET /v1/sessions?${wait}` }],
  listLocks: [{ target: `GET /v1/locks?line=true&limit=1000&${wait}` }],
  listErrors: [{ target: `GET /v1/queues/big/errors?${wait}` }],
  diagnoseQueue: [{ target: `GET /v1/queues/big/diagnosis?${wait}` }],
  listActions: [{ target: `GET /v1/audit?${wait}` }],
  members: [{ target: `GET /v1/members?${wait}` }],
  deliveries: [{ target: 'GET /v1/deliveries' }],
  commandResults: [{ target: `GET /v1/commands/5/results?${wait}` }],
  openapi: [{ target: 'GET /openapi.json' }],
  statusPage: [{ target: 'GET /' }],
  events: [stream('GET /v1/events')],
  watchJobs: [stream('GET /v1/queues/flow/events?job=parent')],
  work: [stream(`POST /v1/jobs/big/work?slots=2&${wait}`)],
  openSession: [stream(`POST /v1/sessions?${wait}`)],
  lock: [stream(`POST /v1/locks/a?${wait}`)],
  // These two get their calls once they are open.
  openJobWaits: [stream('POST /v1/job-waits', 4_000_000)],
  openChannel: [{ target: 'GET /v1/channel', headers: upgradeHeaders, endsAfter: 4_000_000 }],
}

/** The operations whose answer is small, or grows only with its own request. */
const small = `healthLeader healthFollower healthLearner livez readyz readyzCheck caller skipCommand redeliver
  compareInstances repairInstance acceptAnswers barrier setKey deleteKey deletePrefix transaction transactionBatch
  pingSession closeSession unlock setSchedule deleteSchedule pauseSchedule resumeSchedule runSchedule finishJobs removeJob
  retryJob retryJobs runJobs cancelJobs removeJobs sendMessage changeJobWaits getQueue configureQueue deleteQueue
  diagnoseJob listGroups leader transferLeadership addMember removeMember promoteMember demoteMember setMaxVoters activity
  takeSnapshot reportBackup getDataDisk resumeAll erase getErasure`.split(/\s+/)

test('every route is listed here as one with large answers or with small ones', async () => {
  const operations = Object.values((await readDocument()).paths).flatMap((path) => Object.entries(path))
  const known = operations.filter(([method]) => method !== 'options').map(([, { operationId }]) => operationId)
  assert.deepEqual([...Object.keys(large), ...small].sort(), known.sort())
})

soakTest('a node with a small heap outlasts bursts of large answers to fast, slow and stuck readers', async (t) => {
  const random = new Random(testSeed)
  const { cluster, port, call } = await startNode(t)
  const { index: first } = JSON.parse(String(await call('POST /v1/commands', 1)))
  await fillStore(t, port, call)
  const bursts = Object.values(large).flat()
  while (bursts.length > 0) {
    // Mostly one route has the whole burst, and a second one competes with it.
    const [burst] = bursts.splice(random.integer(bursts.length), 1) as [Burst]
    const other = random.pick(Object.values(large).flat())
    const count = burst.target.includes('snapshot') ? 8 : 60
    const readers = numbers(count + 4).map((at) => {
      const request = at < count ? burst : other
      const pace = at < 2 ? 'fast' : random.pick(['fast', 'slow', 'stuck', 'stuck', 'stuck', 'stuck'])
      const reader = new RawReader(port, { ...request, target: request.target.replace('FIRST', first) })
      if (pace === 'fast') reader.read(request.endsAfter)
      const isDone = () => {
        assert.deepEqual(cluster.surprises, [], burst.target)
        if (pace === 'slow') reader.read(512 * 1024)
        const isOver = reader.isComplete || reader.receivedBytes >= (request.endsAfter ?? Number.POSITIVE_INFINITY)
        assert.ok(isOver || !reader.socket.closed, `${request.target} was cut off`)
        if (isOver) reader.socket.destroy()
        return isOver
      }
      return { request, pace, reader, isDone, calls: addCalls(request, reader, call) }
    })
    t.after(() => readers.map(({ reader }) => reader.socket.destroy()))
    await Promise.all(readers.map(({ calls }) => calls))
    for (const target of ['POST /v1/jobs/small', 'GET /livez', 'GET /v1/status', 'GET /v1/jobs/small?search=1'])
      await call(target, target.startsWith('POST') ? 1 : undefined)
    // The stuck readers leave only now. Until then, they may have held all the room.
    for (const { pace, reader } of readers) if (pace === 'stuck') reader.socket.destroy()
    const reading = readers.filter(({ pace }) => pace !== 'stuck')
    await until(`the answers of ${burst.target}`, () => reading.filter(({ isDone }) => !isDone()).length === 0)
    for (const { request, reader } of reading) {
      assert.ok(reader.status < 300, `${request.target}: ${reader.head}`)
      assert.ok(reader.receivedBytes > (request.atLeast ?? 0), `${request.target}: ${reader.receivedBytes} bytes`)
    }
  }
  assert.deepEqual(cluster.surprises, [])
})

type Call = (target: string, body?: unknown) => Promise<unknown>

/** Asks for large answers on a channel, or on a stream of waits. */
async function addCalls({ target }: Burst, reader: RawReader, call: Call): Promise<void> {
  if (target === 'GET /v1/channel') {
    await until(() => reader.status === 101)
    for (const id of numbers(10)) reader.socket.write(callMessage(id + 1, `GET /v1/kv/one?${wait}`))
  } else if (target === 'POST /v1/job-waits') {
    const id = await until(() => /"id":"(\w+)"/.exec(reader.head)?.[1])
    await call(`POST /v1/job-waits/${id}`, {
      add: numbers(5).map((number) => ({ number, queue: 'flow', id: 'parent' })),
    })
  }
}

async function startNode(t: TestContext) {
  // The application answers a number with a text of that length.
  let position = 0
  const application = createServer(async (request, response) => {
    if (request.url !== '/apply') return void response.writeHead(404).end()
    const { after, commands } = (await json(request)) as {
      after: number
      commands: { index: number; command: unknown }[]
    }
    if (after !== position) return void response.writeHead(409).end(JSON.stringify({ position }))
    position = commands.at(-1)?.index ?? position
    response.end(JSON.stringify({ results: commands.map(({ command }) => text(Number(command) || 1)) }))
  })
  await once(application.listen(0, '127.0.0.1'), 'listening')
  const APP_URL = `http://127.0.0.1:${(application.address() as AddressInfo).port}`
  const env = { APP_URL, NODE_OPTIONS: '--max-old-space-size=256', MAX_STORE_BYTES: '64MiB' }
  const cluster = await ClusterProcesses.start({ size: 1, env: () => env })
  t.after(() => cluster.close().finally(() => application.close().closeAllConnections()))
  await cluster.serve()
  const { apiUrl, apiPort: port } = cluster.get('n1')
  const call: Call = async (target, body) => {
    const [method = '', path] = target.split(' ')
    const sent =
      body === undefined ? {} : { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    const patient = path === '/livez' ? path : `${path}${path?.includes('?') ? '&' : '?'}${wait}`
    const response = await fetch(apiUrl + patient, { method, ...sent })
    const answer = await response.text()
    assert.ok(response.ok, `${target}: ${answer.slice(0, 500)}`)
    return answer
  }
  return { cluster, port, call }
}

async function fillStore(t: TestContext, port: number, call: Call): Promise<void> {
  const change = (then: readonly object[]) => call('POST /v1/transactions', { then })
  const whole = text(950_000)
  for (const at of numbers(5)) {
    await call('POST /v1/commands', whole)
    await call(`PUT /v1/schedules/s${at}`, { every: '1000h', command: whole })
    const part = ids.slice(10 * at, 10 * at + 10)
    await change(part.map((id) => ({ set: `k/${id}`, value: text(95_000) })))
    await change(part.map((id) => ({ addJob: 'big', id, data: text(95_000) })))
    await change(numbers(100).map((number) => ({ addJob: `q${100 * at + number}`, data: 1 })))
  }
  await call('PUT /v1/kv/one', whole)
  async function take(queue: string, count: number) {
    const worker = await openEvents(t, port, `/v1/jobs/${queue}/work?slots=${count}`, {}, 'POST')
    const jobs = () => worker.events.filter(({ name }) => name === 'job').map(({ data }) => JSON.parse(String(data)))
    await until(() => jobs().length === count)
    return jobs()
  }
  await call('POST /v1/jobs/flow?id=parent', 1)
  const [done] = await take('flow', 1)
  await call('POST /v1/jobs/finish', { id: 'parent', token: done.token, result: whole })
  // This job keeps running, because a job that is done has no children.
  await call('POST /v1/jobs/families?id=parent', 1)
  const [{ token }] = await take('families', 1)
  const parentOf = (position: number) => ({ job: 'parent', queue: 'families', token, step: 'parts', position })
  await change(numbers(5).map((at) => ({ addJob: 'part', data: 1, parent: parentOf(at) })))
  for (const { id, token } of await take('part', 5)) await call('POST /v1/jobs/finish', { id, token, result: whole })
}
