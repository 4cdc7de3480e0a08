// Nearly valid requests for transactions, locks, jobs and schedules. Arbitrary ones would never pass their schemas.

import type { Random } from '../../../tools/random.ts'
import { withOddValue } from '../../../tools/store/random-commands.ts'

export function storeRequest(random: Random, session: string): Buffer {
  const [route, query = {}, content] = random.pick(examples(random, session))
  const textOf = (value: unknown) =>
    random.chance(0.3) ? withOddValue(random, JSON.stringify(value)) : JSON.stringify(value)
  const isBatch = Array.isArray(content)
  const body = content === undefined ? '' : (isBatch ? content : [content]).map(textOf).join('\r\n')
  const head = [
    `${route}?${new URLSearchParams(query)} HTTP/1.1`,
    'host: localhost',
    `content-type: application/${isBatch ? 'x-ndjson' : 'json'}`,
    `content-length: ${Buffer.byteLength(body)}`,
  ]
  if (random.chance(0.15))
    head.push(`idempotency-key: ~${session}.${random.integer(6)}.${random.integer(2)}${random.pick(['', '/1'])}`)
  return Buffer.from(`${head.join('\r\n')}\r\n\r\n${body}`)
}

/** An array as the body stands for NDJSON. */
type Example = readonly [route: string, query?: Readonly<Record<string, string>>, body?: unknown]

function examples(random: Random, session: string): readonly Example[] {
  const queue = random.pick(['q', '__proto__'])
  const id = random.pick(['a', 'b', 'work', '"\n/\0', '😀'.repeat(100)])
  const name = encodeURIComponent(id)
  const duration = random.pick(['0', '0.6ms', '1ms', '100ms', '1s', '1h 5m', '3660d', '3661d'])
  const at = random.pick([
    '1970-01-01T00:00:00.001Z',
    '2027-01-31 03:00+01',
    '9999-12-31T23:59:59.999Z',
    '2027-02-30T24:00Z',
  ])
  const state = random.pick(['waiting', 'delayed', 'running', 'failed', 'cancelled', 'blocked'])
  const some = (fields: object) => Object.fromEntries(Object.entries(fields).filter(() => random.chance(0.25)))
  const token = random.integer(100)
  const meta = { [random.pick([id, 'step:a', '__proto__'])]: random.pick([null, { result: id }]) }
  const patch = some({ meta, deleteMeta: [random.pick(['progress', id])] })
  const own = some({ name: id, unique: id, attempts: 2, minBackoff: duration, maxRun: duration, keep: duration })
  const debounce = 'unique' in own ? some({ replace: true, maxDelay: duration }) : {}
  const parent = { job: id, queue, token, step: id, position: random.pick([0, 1, 99_999]) }
  const filter = some({ name: id, group: id, unique: id, from: at, to: at, search: id })
  const cron = Array.from({ length: 5 + random.integer(3) }, () =>
    random.chance(0.6) ? '*' : random.pick(['0', '2', '31', 'L', '5#5', '15W', '?', '*/0', '5-1']),
  ).join(' ')
  const timing = random.pick<object>([
    { at },
    { every: duration },
    { cron, timezone: random.pick(['UTC', 'Pacific/Apia', '+01:00']) },
  ])
  const finish = {
    token,
    queue,
    ...patch,
    ...random.pick<object>([
      { result: id },
      { error: id, retryIn: duration },
      { release: true },
      { snooze: duration, ...some({ leaveGroup: true }) },
      { waitForChildren: true },
      { error: id, failedStep: id },
      { release: true, lost: true },
    ]),
    ...some({ toFront: true, delete: true, trim: { count: 1, age: duration } }),
  }
  const transaction = {
    if: [
      { key: id, modifiedIndex: 0 },
      { lock: id, fencingToken: 1 },
      { job: id, queue, ...some({ token, state, version: id, lacksMeta: id }) },
    ].filter(() => random.chance(0.2)),
    then: [
      { set: id, value: [1], ttl: duration, session },
      { delete: 'a' },
      { extend: 'b', ttl: duration },
      { takeJobs: queue, session, count: random.pick([0, 1, 1000]), ...some({ wait: true }) },
      {
        addJob: queue,
        data: id,
        at,
        priority: 1,
        ...own,
        ...debounce,
        ...some({ meta, parent, numbered: true, toBack: true }),
      },
      random.pick<object>([
        { finishJob: id, ...finish },
        { updateJob: id, queue, ...patch, ...some({ data: id, priority: -1, delay: duration, retry: true }) },
        { cancelJob: id, queue },
        { deleteJob: id, queue },
      ]),
    ].filter(() => random.chance(0.4)),
  }
  return [
    ['POST /v1/transactions', {}, transaction],
    ['POST /v1/transactions/batch', {}, [transaction, transaction]],
    [`PUT /v1/kv/${name}`, random.chance(0.5) ? { ttl: duration } : {}, 1],
    ['POST /v1/reads', {}, { keys: [id, 'a'] }],
    [`POST /v1/locks/${name}`, { session, claim: queue, wait: '0s' }],
    [`DELETE /v1/locks/${name}`, random.chance(0.5) ? { session, claim: queue } : {}],
    [`GET /v1/${random.pick(['locks', 'schedules', 'queues', 'sessions'])}`],
    [
      `POST /v1/jobs/${queue}`,
      { id, delay: duration, ...(random.chance(0.2) && { wait: 'finished', timeout: '100ms' }) },
      1,
    ],
    [`POST /v1/jobs/${queue}`, { group: id, ...own, ...debounce }, [1, 2]],
    [`POST /v1/jobs/${queue}/work`, { session, slots: random.pick(['0', '2', '10000']) }],
    ['POST /v1/jobs/finish', {}, [{ id, ...finish }]],
    [`${random.pick(['GET', 'DELETE'])} /v1/jobs/${queue}`, { state, ...filter }],
    [`GET /v1/jobs/${queue}`, { state, ...filter, ...some({ order: 'newest', count: 'true', after: id }) }],
    [`POST /v1/jobs/${queue}/${random.pick(['retry', 'cancel', 'run'])}`, filter],
    [`GET /v1/jobs/${queue}/${name}/children`, some({ step: id, limit: '1', after: id })],
    [`${random.pick(['GET', 'DELETE'])} /v1/queues/${queue}`],
    [`${random.pick(['GET', 'DELETE'])} /v1/jobs/${queue}/${name}`],
    [`POST /v1/jobs/${queue}/${random.pick(['', `${name}/`])}retry`],
    [
      `PUT /v1/queues/${queue}`,
      {},
      { attempts: 2, maxFailed: 5, maxRun: duration, minBackoff: duration, rate: `9/${duration}` },
    ],
    [
      `PUT /v1/queues/${queue}`,
      {},
      some({
        keepData: 0,
        fair: true,
        groupConcurrency: 2,
        groupRate: `1/${duration}`,
        maxWaiting: 3,
        maxBytes: '2KiB',
      }),
    ],
    [
      `PUT /v1/schedules/${queue}`,
      {},
      { ...timing, ...random.pick<object>([{ command: id }, { job: { queue, data: 1, group: id, ...own } }]) },
    ],
  ]
}
