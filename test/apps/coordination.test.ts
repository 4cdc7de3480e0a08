// Jobs, locks, schedules and transactions of raft_sidecar.py and raft_sidecar.go, against real nodes. The programs in
// drivers/ print what happens to them. The cases run at the same time, because several must outlast a session.

import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFile } from 'node:fs/promises'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { basename, join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { after, before, describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { freeAfterMs } from '../../src/node/local-session.ts'
import { ClusterProcesses } from '../cluster/processes.ts'
import { until } from '../until.ts'
import { whyNoGo, whyNoPython } from './service-process.ts'

type Language = 'python' | 'go'
type Fields = Readonly<Record<string, unknown>>

const skips = { python: whyNoPython(), go: whyNoGo() }
const languages = ['python', 'go'] as const
let shared: ClusterProcesses
let count = 0

/** One name for a lock, a queue and keys, and the programs that use it. */
function scene(t: TestContext, language: Language, cluster = shared) {
  const name = `${language}-${++count}-x`
  const { apiUrl } = cluster.get('n1')

  function start(task: string, option = '', url = apiUrl, subject = name) {
    const [program, ...script] =
      language === 'go'
        ? ([join(shared.directory, 'driver')] as const)
        : (['python3', join(import.meta.dirname, 'drivers/driver.py')] as const)
    // A forked child lives until the last pipe closes.
    const child = spawn(program, [...script, url, task, subject, option], {
      stdio: ['pipe', 'pipe', 'inherit', 'pipe'],
    })
    t.after(() => {
      child.kill('SIGKILL')
      child.stdio[3]?.destroy()
    })
    const lines: string[] = []
    let isClosed = false
    createInterface(child.stdout as Readable).on('line', (line) => lines.push(line))
    child.on('close', () => {
      isClosed = true
    })
    return {
      lines,
      signal: (signal: NodeJS.Signals) => child.kill(signal),
      says: (line: string) => until(`"${line}" from ${name}`, () => lines.includes(line)),
      /** Lets the work under the lock end, and the jobs whose data is "wait". */
      proceed: () => child.stdin?.end(),
      async endsWith(...expected: string[]) {
        child.stdin?.end()
        await until(`the end of ${name}`, () => isClosed)
        assert.deepEqual([lines, child.exitCode], [expected, 0])
      },
    }
  }

  async function ask(path: string, method = 'GET', value?: unknown): Promise<Fields> {
    const body =
      value === undefined ? {} : { body: JSON.stringify(value), headers: { 'content-type': 'application/json' } }
    const response = await fetch(`${apiUrl}/v1/${path}`, { method, ...body })
    const text = await response.text()
    assert.ok(response.ok || method === 'GET', text)
    return JSON.parse(text)
  }

  const lock = async () => ((await ask(`locks?prefix=${name}`)).locks as Fields[])[0]
  const job = (id: string) => ask(`jobs/${name}/${encodeURIComponent(id)}`)
  const jobWhen = (id: string, state: string) =>
    until(`the job ${id} of ${name} to be ${state}`, () => job(id).then((found) => found.state === state && found))
  const add = (id: string, data = id) => ask(`jobs/${name}?id=${id}`, 'POST', data)

  async function holder(option = '', url = apiUrl) {
    const program = start('lock', option, url)
    await program.says('held true')
    return program
  }
  async function waiter() {
    const program = start('lock')
    await until(`a line for ${name}`, async () => (await lock())?.waiting === 1)
    return program
  }
  /** A worker that runs the job `a`. */
  async function worker(option = '', url = apiUrl) {
    const program = start('work', option, url)
    await add('a', 'wait')
    await program.says('start a 1')
    return program
  }
  /** Waits until this much time has passed in the cluster. */
  async function outlast(durationMs: number) {
    await ask(`kv/${name}-timer?ttl=${durationMs}ms`, 'PUT', 0)
    await until(async () => (await ask(`kv/${name}-timer`)).code === 'key-not-found')
  }
  return { name, start, ask, lock, job, jobWhen, add, holder, waiter, worker, outlast }
}

/** A way to the shared node. `edit` changes what the node sends, and must keep its length. */
async function startProxy(t: TestContext, edit = (text: string) => text) {
  const sockets: Socket[] = []
  const proxy = { url: '', sent: '', isSilent: false, cut: () => sockets.splice(0).map((each) => each.destroy()) }
  const server = createServer((client) => {
    const node = connect(shared.get('n1').apiPort, '127.0.0.1')
    sockets.push(client, node)
    client.on('data', (chunk) => {
      proxy.sent += chunk
      node.write(chunk)
    })
    node.on('data', (chunk) => proxy.isSilent || client.write(edit(chunk.toString('latin1')), 'latin1'))
    client.on('error', () => {}).on('close', () => node.end())
    node.on('error', () => {}).on('close', () => client.end())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close() && proxy.cut())
  proxy.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return proxy
}

function assertHas(actual: Fields | undefined, expected: Fields): void {
  assert.deepEqual(actual, { ...actual, ...expected })
}

function inEachLanguage(title: string, run: (given: ReturnType<typeof scene>, t: TestContext) => Promise<void>): void {
  for (const language of languages)
    it(`${language}: ${title}`, { skip: skips[language] }, (t) => run(scene(t, language), t))
}

describe('the files for Python and Go', { concurrency: 12, skip: skips.python && skips.go }, () => {
  before(async () => {
    shared = await ClusterProcesses.start({ size: 1 })
    const files = ['drivers/driver.go', 'go/raft_sidecar.go']
    for (const file of files) await copyFile(join(import.meta.dirname, file), join(shared.directory, basename(file)))
    if (!skips.go) await promisify(execFile)('go', ['build', 'driver.go', 'raft_sidecar.go'], { cwd: shared.directory })
    await shared.serve()
  })
  after(() => shared.close())

  it('a restart of the sidecar ends no lock, no place in a line and no job', async (t) => {
    const cluster = await ClusterProcesses.start({ size: 1 })
    t.after(() => cluster.close())
    await cluster.serve()
    const scenes = languages.filter((each) => !skips[each]).map((each) => scene(t, each, cluster))
    const all = await Promise.all(
      scenes.map(async (s) => ({ s, holder: await s.holder(), waiter: await s.waiter(), worker: await s.worker() })),
    )
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      await cluster.kill('n1', signal)
      if (signal === 'SIGKILL') for (const { worker } of all) worker.proceed()
      cluster.start('n1')
      await cluster.serve()
      await scenes[0]?.outlast(signal === 'SIGKILL' ? freeAfterMs : 1500)
    }
    for (const { s, holder, waiter, worker } of all) {
      assertHas(await s.lock(), { waiting: 1 })
      await holder.endsWith('held true')
      await waiter.endsWith('held true')
      await s.add('b')
      for (const id of ['a', 'b']) await s.jobWhen(id, 'done')
      assert.deepEqual(worker.lines, ['start a 1', 'start b 1'])
    }
  })

  inEachLanguage('a paused process keeps its lock and its job', async (s) => {
    const [holder, worker] = await Promise.all([s.holder(), s.worker()])
    for (const each of [holder, worker]) each.signal('SIGSTOP')
    await s.outlast(freeAfterMs + 500)
    for (const each of [holder, worker]) each.signal('SIGCONT')
    await s.outlast(1000)
    await holder.endsWith('held true')
    worker.proceed()
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
  })

  it('python: a call that blocks all threads keeps its lock', { skip: skips.python }, async (t) => {
    await (await scene(t, 'python').holder('busy')).endsWith('held true')
  })

  inEachLanguage('a silent sidecar ends the work under a lock, but frees nothing and ends no job', async (s, t) => {
    const proxy = await startProxy(t)
    const [holder, worker] = await Promise.all([s.holder('', proxy.url), s.worker('', proxy.url)])
    proxy.isSilent = true
    await holder.says('lost')
    await s.outlast(1000)
    assert.notEqual(await s.lock(), undefined)
    proxy.isSilent = false
    await holder.endsWith('held true', 'lost', 'lock-lost')
    assert.equal(await s.lock(), undefined)
    worker.proceed()
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
    assert.doesNotMatch(proxy.sent, /pings=true/)
  })

  inEachLanguage(
    'a process with another clock pings, and keeps what it holds over a broken connection',
    async (s, t) => {
      const proxy = await startProxy(t, (text) => text.replace(/(?<="nowMs":)[\d.]+/, (now) => '1'.padEnd(now.length)))
      const [holder, worker] = await Promise.all([s.holder('', proxy.url), s.worker('pings', proxy.url)])
      proxy.cut()
      await s.ask(`jobs/${s.name}/a`, 'DELETE')
      await worker.says('cancelled a')
      await s.add('b', 'wait')
      await s.outlast(freeAfterMs + 500)
      await holder.endsWith('held true')
      assert.equal(await s.lock(), undefined)
      assert.deepEqual(worker.lines, ['start a 1', 'cancelled a', 'start b 1'])
    },
  )

  inEachLanguage('transactions, jobs, schedules and expiring keys arrive with their options', async (s) => {
    await s.start('store').endsWith('true 2', 'false 0', 'a b&c', 'true false', 'keys 0', 'keys 1', 'keys 0')
    const at = '2100-01-01T00:00:00.000Z'
    assertHas(await s.job('first'), { state: 'waiting', data: 1 })
    assertHas(await s.job('a b&c'), { at, group: 'g', priority: -3, data: 2 })
    assertHas(await s.job('later'), { state: 'delayed' })
    assertHas(await s.ask(`schedules/${s.name}-cron`), { cron: '0 3 1 1 *', timezone: 'Europe/Berlin' })
    assertHas(await s.ask(`schedules/${s.name}-at`), { next: at, command: 0 })
  })

  inEachLanguage('concurrent calls share a few counters, but never an idempotency key', async (s, t) => {
    const proxy = await startProxy(t)
    await s.start('add', '', proxy.url).endsWith()
    assertHas(await s.ask(`queues/${s.name}`), { waiting: 41 })
    const counters = proxy.sent.match(/~\w{32}(?=\.\d+\.\d+\r)/g)
    assert.equal(counters?.length, 41)
    assert.ok(new Set(counters).size <= 8)
  })

  inEachLanguage('a lock refuses others, tells its holder of a revocation, and passes on', async (s) => {
    const holder = await s.holder('try')
    assertHas(await s.lock(), { fencingToken: (await s.ask(`kv/${s.name}`)).value })
    await Promise.all(['try', 'brief'].map((option) => s.start('lock', option).endsWith('lock-held')))
    const waiter = await s.waiter()
    await s.ask(`locks/${s.name}`, 'DELETE')
    await holder.says('lost')
    await holder.endsWith('held true', 'lost', 'lock-lost')
    await waiter.endsWith('held true')
  })

  it('python: a forked child does not keep the lock of its dead parent', { skip: skips.python }, async (t) => {
    const s = scene(t, 'python')
    const holder = await s.holder('fork')
    holder.signal('SIGKILL')
    await until(async () => (await s.lock()) === undefined)
  })

  inEachLanguage('a worker reports results and errors, and changes keys only with a result', async (s) => {
    await s.ask(`queues/${s.name}`, 'PUT', { attempts: 2 })
    const errors = {
      never: /hopeless/,
      crash: /broken/,
      'bad-change': /extend/,
      'bad-result': /json/i,
      'bad-pause': /too early/,
    }
    for (const id of ['again', ...Object.keys(errors)]) await s.add(id)
    const long = 'ü\u2028\r\n'.repeat(20_000)
    await s.add('long', long)
    s.start('work')
    assertHas(await s.jobWhen('long', 'done'), { result: long })
    await s.jobWhen('again', 'done')
    assertHas(await s.ask(`kv/${s.name}/again`), { value: 2 })
    for (const [id, error] of Object.entries(errors)) {
      const job = await s.jobWhen(id, 'failed')
      assert.match(String(job.error), error)
      assert.equal(job.attempts, id === 'never' ? 1 : 2)
      assertHas(await s.ask(`kv/${s.name}/${id}`), { code: 'key-not-found' })
    }
    await s.start('work', '', undefined, 'not a queue').endsWith('invalid-parameter')
  })

  inEachLanguage(
    'a worker fills its slots, hears of a cancellation, and finishes its jobs after SIGTERM',
    async (s) => {
      const worker = await s.worker()
      for (const id of ['b', 'c', 'd']) await s.add(id, 'wait')
      await worker.says('start b 1')
      await s.ask(`jobs/${s.name}/a`, 'DELETE')
      await worker.says('start c 1')
      worker.signal('SIGTERM')
      await until(async () => (await s.ask(`queues/${s.name}`)).slots === 0)
      await worker.endsWith('start a 1', 'start b 1', 'cancelled a', 'start c 1')
      for (const id of ['b', 'c']) assertHas(await s.job(id), { state: 'done' })
      assertHas(await s.job('d'), { state: 'waiting', history: [] })
    },
  )

  inEachLanguage('a worker goes on after the end of its session, and gives jobs back after the grace', async (s, t) => {
    const proxy = await startProxy(t)
    const worker = await s.worker('hurry', proxy.url)
    proxy.cut()
    await Promise.all([worker.says('cancelled a'), worker.says('start a 2')])
    worker.signal('SIGTERM')
    assertHas(await s.jobWhen('a', 'waiting'), { attempts: 1 })
    await worker.endsWith('start a 1', 'cancelled a', 'start a 2', 'cancelled a')
  })
})
