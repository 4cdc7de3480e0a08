// Locks, queues and schedules of the client, with one real sidecar. Each test has its own names.

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { after, before, type TestContext, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { deferred } from '../../../../src/js/client/calls/waiting.ts'
import { type ClientOptions, JobError, type JobHandler } from '../../../../src/js/client/client.ts'
import { connect, failure } from '../../../tools/client/client-kit.ts'

let cluster: ClusterProcesses

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
})
after(() => cluster.close())

function start(t: TestContext, options: ClientOptions = {}) {
  const errors: unknown[] = []
  const onError = (error: unknown) => errors.push(Object(error).code ?? error)
  return { errors, raft: connect(t, { url: cluster.get('n1').apiUrl, onError, ...options }) }
}

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}

test('calls for one lock take turns, within a client and between clients', async (t) => {
  const tokens: number[] = []
  let holders = 0
  const calls = [start(t), start(t, { fetch })].flatMap(({ raft }) =>
    [1, 2, 3].map((result) =>
      raft.lock('turns/a b?', async ({ fencingToken }) => {
        assert.equal(++holders, 1)
        assert(fencingToken > (tokens.at(-1) ?? 0))
        tokens.push(fencingToken)
        assert((await raft.transaction({ if: [{ lock: 'turns/a b?', fencingToken }], then: [] })).succeeded)
        holders--
        return result
      }),
    ),
  )
  assert.deepEqual(await Promise.all(calls), [1, 2, 3, 1, 2, 3])
})

test('a wait for a lock ends with the name of the holder, or with the signal, and leaves the line', async (t) => {
  const { raft } = start(t, { label: 'first' })
  const never = () => assert.fail('The lock is held')
  const waiting = async () => (await all(raft.locks({ prefix: 'wait' })))[0]?.waiting
  async function work(): Promise<void> {
    for (const wait of [0, '20ms']) {
      await assert.rejects(raft.lock('wait', never, { wait }), { code: 'lock-held', message: /"first"/ })
    }
    await assert.rejects(raft.lock('wait', never, { signal: AbortSignal.timeout(20) }), { name: 'TimeoutError' })
    await until(async () => (await waiting()) === 0)
    throw new Error('from the work')
  }
  await assert.rejects(raft.lock('wait', work, { wait: 1 }), /from the work/)
  await until(async () => (await waiting()) === undefined)
  await assert.rejects(raft.lock('wait', never, { wait: 'soon' }), /such as 30s/)
  await assert.rejects(raft.lock('x'.repeat(201), never), { code: 'invalid-parameter' })
})

test('work runs again after its lock was revoked, unless `again` is false', async (t) => {
  const { raft, errors } = start(t)
  let runs = 0
  async function work({ signal }: { readonly signal: AbortSignal }): Promise<number> {
    if (++runs !== 2) await Promise.all([once(signal, 'abort'), raft.revokeLock('revoked')])
    return runs
  }
  assert.equal(await raft.lock('revoked', work), 2)
  await assert.rejects(raft.lock('revoked', work, { again: false }), { code: 'lock-lost' })
  assert.deepEqual(errors, ['lock-lost'])
})

test('workers of one queue run each job once, each within its slots', async (t) => {
  const { raft, errors } = start(t)
  const queue = raft.queue<number, number>('shared')
  const seen: number[] = []
  const most = [0, 0]
  const workers = [3, 20].map((slots, at) => {
    let running = 0
    const handler: JobHandler<number, number> = async ({ data }) => {
      most[at] = Math.max(most[at] ?? 0, ++running)
      seen.push(data)
      await until(() => seen.length >= 23)
      running--
      return data
    }
    return queue.work(handler, { slots })
  })
  await Promise.all(workers.map(({ ready }) => ready))
  const data = Array.from({ length: 130 }, (_, at) => at)
  const added = await queue.addMany(data)
  assert.deepEqual(await Promise.all(added.map(({ id }) => queue.result(id))), data)
  assert.deepEqual([seen.length, most, errors], [130, [3, 20], []])
  await workers[1]?.stop()
  assert.equal((await queue.info()).slots, 3)
})

test('the changes of `onFinish` take effect with the result, and not with a failure', async (t) => {
  const { raft } = start(t)
  const queue = raft.queue('atomic')
  queue.work(({ attempt, data }, { onFinish }) => {
    onFinish({ set: `atomic/${attempt}`, value: data, ttl: 600_000 }, { addJob: 'atomic-next', data: attempt })
    if (attempt === 1) throw new JobError('not yet', { retryIn: 0 })
    return data
  })
  assert.equal(await queue.result((await queue.add(2n ** 70n)).id), 2n ** 70n)
  assert.deepEqual(
    (await all(raft.kv.list({ prefix: 'atomic/' }))).map(({ key }) => key),
    ['atomic/2'],
  )
  assert.deepEqual(
    (await all(raft.queue('atomic-next').list())).map(({ data }) => data),
    [2],
  )
})

test('an outcome that can never be stored fails its job at once with the cause, and no other job', async (t) => {
  const circle: Record<string, unknown> = {}
  circle.self = circle
  const cases: readonly (readonly [JobHandler, RegExp])[] = [
    [() => 'x'.repeat(3_000_000), /refused.*MAX_COMMAND_BYTES/],
    [() => Symbol(), /no JSON form/],
    [() => circle, /not JSON.*circular/],
    [(_, { onFinish }) => onFinish({ set: 'unsendable', value: circle }), /not JSON.*circular/],
    [(_, { onFinish }) => onFinish({ addJob: 'no name', data: 1 }), /refused.*no name/],
    [(_, { onFinish }) => onFinish({ extend: 'missing', ttl: 1 }), /refused.*does not exist/],
    [(_, { onFinish }) => onFinish({ set: 'unsendable', value: 1, session: 'gone' }), /refused.*session has ended/],
    [(_, { onFinish }) => onFinish({ finishJob: 'other', token: 1 }), /refused.*no running job/],
  ]
  const queue = start(t).raft.queue<number>('unsendable')
  for (let at = 0; at <= cases.length; at++) await queue.add(at, { id: String(at) })
  queue.work((job, context) => cases[job.data]?.[0](job, context), { slots: 10 })
  for (const [at, [, message]] of cases.entries()) {
    await assert.rejects(queue.result(String(at)), { code: 'job-failed', message })
    const { attempts, error } = (await queue.get(String(at))) ?? {}
    assert.deepEqual([attempts, error?.startsWith('The handler has succeeded')], [1, true])
  }
  assert.equal(await queue.result(String(cases.length)), null)
  await queue.pause()
  await assert.rejects(queue.retryAll(), { code: 'retry-risk' })
  const retries = [await queue.retry('0'), await queue.retryAll({ retryRisk: true })]
  assert.deepEqual(retries, [{ count: 1 }, { count: cases.length - 1 }])
})

test('an invalid `retryIn` leaves the error of the handler, and the pause of the queue', async (t) => {
  const queue = start(t).raft.queue<number>('bad-pause')
  const pauses = ['soon', Number.NaN, -5, 10n, new Date(0), { minutes: 1 }]
  await queue.configure({ minBackoff: '1h', maxBackoff: '1h' })
  const added = await queue.addMany(pauses.map((_, at) => at))
  queue.work(({ data }) => Promise.reject(new JobError('busy', { retryIn: pauses[data] as string })), { slots: 10 })
  await until(async () => (await queue.info()).delayed === pauses.length)
  for (const { id } of added) assert.match((await queue.get(id))?.error ?? '', /^busy\n.*ignored: `retryIn` is/)
})

test('a follow-up job with the id of its own job adds nothing, and is reported', async (t) => {
  const { raft, errors } = start(t)
  const queue = raft.queue<string>('follow-up')
  queue.work(({ id, data }, { onFinish }) => onFinish({ addJob: data, id, data: null }))
  await queue.result((await queue.add('follow-up-next', { id: 'elsewhere' })).id)
  await queue.result((await queue.add('follow-up', { id: 'own' })).id)
  await until(() => errors[0])
  assert.deepEqual([errors, (await queue.info()).waiting], [['follow-up-dropped'], 0])
})

test('handlers, work under locks and their listeners never see the async context of another call', async (t) => {
  const tenant = new AsyncLocalStorage<string>()
  const seen: Record<string, string | undefined> = {}
  const see = (what: string) => {
    seen[what] = tenant.getStore()
  }
  const { raft } = start(t)
  await tenant.run('opener', () => raft.lock('context', () => {}))
  const queue = raft.queue<string>('context')
  const handler: JobHandler<string> = async ({ data }, { signal }) => {
    see(data)
    tenant.enterWith('entered')
    if (data === 'failing') throw new JobError('no', { retryIn: 'never' })
    if (data !== 'cancelled') return
    signal.addEventListener('abort', () => see('abort of a job'))
    await once(signal, 'abort')
  }
  tenant.run('worker', () => queue.work(handler, { onError: () => see('onError') }))
  for (const id of ['first', 'failing', 'cancelled']) await tenant.run('producer', () => queue.add(id, { id }))
  await until(() => 'cancelled' in seen)
  await queue.remove('cancelled')
  await until(() => 'abort of a job' in seen)
  async function work({ signal }: { readonly signal: AbortSignal }): Promise<void> {
    see('lock')
    signal.addEventListener('abort', () => see('abort of a lock'))
    await Promise.all([once(signal, 'abort'), raft.revokeLock('context')])
  }
  await assert.rejects(tenant.run('holder', () => raft.lock('context', work, { again: false })))
  await tenant.run('watcher', async () => {
    for await (const _ of raft.events()) return see('watch')
  })
  assert.deepEqual(seen, {
    first: 'worker',
    failing: 'worker',
    cancelled: 'worker',
    onError: 'worker',
    lock: 'holder',
    watch: 'watcher',
    'abort of a job': undefined,
    'abort of a lock': undefined,
  })
})

test('a handler that continues after its job was cancelled keeps its slot, and holds back no job', async (t) => {
  const queue = start(t).raft.queue('cancelled')
  const signals: AbortSignal[] = []
  const end = deferred()
  for (const id of ['a', 'b']) await queue.add(null, { id })
  queue.work((_, { signal }) => signals.push(signal) && end.promise)
  await until(() => signals[0])
  await queue.remove('a')
  await until(async () => (await queue.get('b'))?.history[0]?.outcome === 'released')
  assert.deepEqual(
    signals.map(({ reason }) => reason.code),
    ['job-cancelled'],
  )
  await assert.rejects(queue.result('a'), { code: 'job-cancelled' })
  end.resolve()
  await queue.result('b')
})

test('thousands of waiting calls get their results with a few requests, also beyond `maxResults`', async (t) => {
  let requests = 0
  const counting: typeof fetch = (url, init) => {
    requests++
    return fetch(url, init)
  }
  const [queue, waiter] = [start(t).raft.queue<number>('waited'), start(t, { fetch: counting }).raft.queue('waited')]
  await queue.configure({ maxResults: 1 })
  const data = Array.from({ length: 2500 }, (_, at) => at)
  const results = Promise.all((await queue.addMany(data)).map(({ id }) => waiter.result(id)))
  // The sidecar takes the waits in order, so this answer comes after it has all others.
  await queue.add(0, { id: 'last' })
  await queue.remove('last')
  await assert.rejects(waiter.result('last'), { code: 'job-cancelled' })
  queue.work((job) => job.data, { slots: 200 })
  assert.deepEqual(await results, data)
  assert.ok(requests < 10, `${requests} requests`)
})

test('a wait for a result ends with its signal, its time or the client, and names a missing job', async (t) => {
  const { raft } = start(t)
  const queue = raft.queue('unfinished')
  await queue.add(null, { id: 'a' })
  const closed = failure(queue.result('a'))
  await assert.rejects(queue.result('a', { signal: AbortSignal.timeout(20) }), { name: 'TimeoutError' })
  for (const timeoutMs of [0, 1, 300]) await assert.rejects(queue.result('a', { timeoutMs }), { code: 'job-pending' })
  await assert.rejects(queue.result('other'), { code: 'job-not-found' })
  await assert.rejects(queue.result('x'.repeat(201)), { code: 'invalid-parameter' })
  await raft.close()
  assert.equal((await closed).code, 'client-closed')
})

test('jobs can be added with options, listed in pages, and removed', async (t) => {
  const { raft } = start(t)
  const queue = raft.queue('listed')
  assert.deepEqual(await queue.add(1, { id: 'a/b c', delay: 600_000 }), { id: 'a/b c', existed: false })
  assert.equal((await queue.add(9, { id: 'a/b c' })).existed, true)
  await queue.addMany([2, 3], { at: new Date(Date.now() + 900_000), priority: 1 })
  assert.deepEqual(
    (await all(queue.list({ state: 'delayed', pageSize: 2 }))).map(({ data }) => data),
    [1, 2, 3],
  )
  assert.equal((await queue.configure({ maxRun: 60_000 })).settings.maxRun, '1m')
  assert.equal((await raft.queues()).find(({ name }) => name === 'listed')?.delayed, 3)
  await assert.rejects(queue.result('a/b c', { timeoutMs: 100 }), { code: 'job-pending' })
  assert.deepEqual(await queue.removeAll('delayed'), { count: 3 })
  assert.equal(await queue.get('other'), null)
})

test('a worker that the sidecar refuses reports the cause', async (t) => {
  const { raft, errors } = start(t)
  const { ready } = raft.queue('no name').work(() => {})
  await until(() => errors[0])
  await nextTurn()
  assert.deepEqual([(await failure(ready)).code, errors], ['invalid-parameter', ['invalid-parameter']])
})

test('a scheduled command names its schedule and its due time', async (t) => {
  const { raft } = start(t)
  const at = new Date(Date.now() + 50)
  await raft.schedule('once', { at, command: 'tick' })
  for await (const { schedule } of raft.watch()) {
    assert.deepEqual(schedule, { name: 'once', due: at.toISOString() })
    break
  }
  await raft.schedule('hourly', { every: 3_600_000, job: { queue: 'chores' } })
  assert.equal((await all(raft.schedules()))[0]?.every, '1h')
  assert.deepEqual(await raft.unschedule('hourly'), { existed: true })
})

test('`close` releases jobs, and frees locks and keys only after the work has stopped', async (t) => {
  const [{ raft, errors }, { raft: other }] = [start(t), start(t)]
  const [held, working] = [deferred(), deferred()]
  await raft.kv.set('closing', 1, { session: true })
  await raft.queue('closing').add(null, { id: 'a' })
  raft.queue('closing').work(() => new Promise(() => working.resolve()))
  const locked = raft.lock('closing', async ({ signal, fencingToken }) => {
    held.resolve()
    await once(signal, 'abort')
    return (await other.transaction({ if: [{ lock: 'closing', fencingToken }], then: [] })).succeeded
  })
  await Promise.all([held.promise, working.promise])
  const waiting = failure(raft.lock('closing', () => {}))
  await raft.close()
  assert.deepEqual([await locked, (await waiting).code, errors], [true, 'client-closed', []])
  await until(async () => (await other.kv.get('closing')) === null)
  assert.deepEqual(
    (await other.queue('closing').get('a'))?.history.map(({ outcome }) => outcome),
    ['released'],
  )
})

test('a worker that has done many jobs still waits for a long one when it stops', async (t) => {
  const { raft, errors } = start(t)
  const queue = raft.queue<number>('many')
  const mayEnd = deferred()
  await queue.addMany(Array.from({ length: 1200 }, (_, at) => at))
  const worker = queue.work(({ data }) => data > 0 || mayEnd.promise, { slots: 50 })
  await until(async () => (await queue.info()).done === 1199)
  const stopped = worker.stop()
  await until(async () => (await queue.info()).slots === 0)
  mayEnd.resolve()
  await stopped
  assert.deepEqual([(await queue.info()).done, errors], [1200, []])
})

test('after the end of a session, its work is aborted and continues in a new one', async (t) => {
  const { raft, errors } = start(t)
  const signals: AbortSignal[] = []
  const work = ({ signal }: { readonly signal: AbortSignal }) => signals.push(signal) > 2 || once(signal, 'abort')
  const queue = raft.queue('ended')
  await queue.add(null, { id: 'a' })
  queue.work((_, context) => work(context))
  const locked = raft.lock<unknown>('ended', work)
  await until(() => signals.length === 2)
  const session = await raft.session()
  await fetch(`${cluster.get('n1').apiUrl}/v1/sessions/${session.id}`, { method: 'DELETE' })
  assert.deepEqual([await locked, await queue.result('a'), session.signal.aborted], [true, true, true])
  assert.deepEqual(errors.sort(), ['lock-lost', 'session-ended'])
})

/** Runs the code in a process of its own, with a client named `raft`. */
function startProgram(t: TestContext, code: string) {
  const head = `import { createClient } from '${new URL('../../../../dist/client.cjs', import.meta.url)}'
    const raft = createClient({ url: '${cluster.get('n1').apiUrl}' });`
  const child = spawn(process.execPath, ['--input-type=module', '-e', head + code])
  const program = { child, output: '', closed: once(child, 'close') }
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (text) => {
      program.output += text
    })
  }
  t.after(() => child.kill('SIGKILL'))
  return program
}

for (const [name, what, listener, end] of [
  ['plain', 'ends by the signal', '', [null, 'SIGTERM']],
  ['handled', 'is left to its own listener', `process.once('SIGTERM', () => { process.exitCode = 7 })`, [7, null]],
] as const) {
  test(`after SIGTERM, a worker finishes or releases its jobs, and the process ${what}`, async (t) => {
    const queue = start(t).raft.queue(name)
    for (const id of ['quick', 'slow', 'later']) await queue.add(null, { id })
    const program = startProgram(
      t,
      `${listener}
      await raft.lock('${name}', () => {})
      const queue = raft.queue('${name}')
      await queue.work(async () => { while ((await queue.info()).slots > 0); }).ready
      queue.work(() => new Promise(() => console.log('working')), { graceMs: 10 })`,
    )
    await until(() => program.output !== '')
    program.child.kill('SIGTERM')
    assert.deepEqual([await program.closed, program.output], [end, 'working\n'])
    const jobs = (await all(queue.list())).map(({ id, state, attempts }) => `${id} ${state} ${attempts}`)
    assert.deepEqual(jobs.sort(), ['later waiting 0', 'quick done 1', 'slow waiting 0'])
  })
}

test('a wait for a result keeps the process alive, and no longer', async (t) => {
  const queue = start(t).raft.queue('script')
  const program = startProgram(
    t,
    `const queue = raft.queue('script')
    console.log(await queue.result((await queue.add(1, { delay: '300ms' })).id))`,
  )
  queue.work(() => 'printed')
  assert.deepEqual([await program.closed, program.output], [[0, null], 'printed\n'])
})

test('one Ctrl-C that arrives twice says that it waits, and lets the job finish', async (t) => {
  const queue = start(t).raft.queue('twice')
  await queue.add(null, { id: 'a' })
  const program = startProgram(
    t,
    `raft.queue('twice').work(async (_, { signal }) => {
      for (const _ of [1, 2]) process.emit('SIGINT', 'SIGINT')
      while ((await raft.queue('twice').info()).slots > 0);
      return signal.aborted
    })`,
  )
  assert.deepEqual([await program.closed, await queue.result('a')], [[null, 'SIGINT'], false])
  assert.match(program.output, /^raft-sidecar: Waiting for 1 running job. Press Ctrl-C again[^\n]*\n$/)
})

test('a second Ctrl-C releases the job, which costs no attempt', async (t) => {
  const queue = start(t).raft.queue('impatient')
  await queue.add(null, { id: 'a' })
  const program = startProgram(
    t,
    `raft.queue('impatient').work(() => new Promise(() => process.kill(process.pid, 'SIGINT')), { graceMs: 3600000 })
    process.stdin.on('data', () => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600)
      process.kill(process.pid, 'SIGINT')
    })`,
  )
  await until(() => program.output.includes('Waiting'))
  program.child.stdin.write('again')
  assert.deepEqual(await program.closed, [null, 'SIGINT'])
  const { state, attempts } = (await queue.get('a')) ?? {}
  assert.deepEqual([state, attempts], ['waiting', 0])
})

test('a worker that is the first process of a container exits after SIGTERM', async (t) => {
  const program = startProgram(
    t,
    `process.kill = () => true
    Object.defineProperty(process, 'pid', { value: 1 })
    setInterval(() => {}, 1000)
    await raft.queue('first-process').work(() => {}).ready
    console.log('ready')`,
  )
  await until(() => program.output !== '')
  program.child.kill('SIGTERM')
  assert.deepEqual(await program.closed, [143, null])
})

test('workers in a thread warn once that they get no signals, unless `stopOnSignals` is false', async (t) => {
  const inThread = (options: string) => `
    const raft = require(${JSON.stringify(fileURLToPath(new URL('../../../../dist/client.cjs', import.meta.url)))})
      .createClient({ url: '${cluster.get('n1').apiUrl}' })
    Promise.all([1, 2].map(() => raft.queue('thread').work(() => {}, ${options}).ready)).then(raft.close)`
  for (const [options, warnings] of [
    ['{}', 1],
    ['{ stopOnSignals: false }', 0],
  ] as const) {
    const code = JSON.stringify(inThread(options))
    const program = startProgram(
      t,
      `new (await import('node:worker_threads')).Worker(${code}, { eval: true, execArgv: [] })`,
    )
    assert.deepEqual(await program.closed, [0, null], program.output)
    assert.equal(program.output.split('a worker thread gets no signals').length - 1, warnings)
  }
})

// A lock outlasts only a quick restart, which a busy machine cannot promise. See `restarts` in
// test/tools/languages/scenarios/.
test('a restart of the sidecar repeats no job', async (t) => {
  const { raft } = start(t)
  const queue = raft.queue('restart')
  const ends = { early: deferred(), late: deferred() }
  const started: string[] = []
  for (const id of ['early', 'late']) await queue.add(null, { id })
  queue.work(({ id }) => started.push(id) && ends[id as 'late']?.promise, { slots: 2 })
  await until(() => started.length === 2)
  const late = queue.result('late')
  await cluster.kill('n1')
  ends.early.resolve()
  cluster.start('n1')
  await queue.result((await queue.add(null, { id: 'new' })).id)
  ends.late.resolve()
  await late
  assert.deepEqual(started, ['early', 'late', 'new'])
})
