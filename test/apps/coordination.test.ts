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
import { ClusterProcesses } from '../../scripts/harness/processes.ts'
import { until } from '../../scripts/harness/until.ts'
import { freeAfterMs } from '../../src/node/sessions/local-session.ts'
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
  const offers = (slots: number) =>
    until(`${slots} slots of ${name}`, async () => (await ask(`queues/${name}`)).slots === slots)
  /** Waits until this much time has passed in the cluster. */
  async function outlast(durationMs: number) {
    await ask(`kv/${name}-timer?ttl=${durationMs}ms`, 'PUT', 0)
    await until(async () => (await ask(`kv/${name}-timer`)).code === 'key-not-found')
  }
  return { name, start, ask, lock, job, jobWhen, add, holder, waiter, worker, offers, outlast }
}

/** The answer that a proxy gives to matching requests, instead of passing them on. */
interface OwnAnswer {
  readonly request: RegExp
  readonly status: number
  readonly body: string
}

/** A way to the shared node. `edit` changes what the node sends, and must keep its length. */
async function startProxy(t: TestContext, edit = (text: string) => text) {
  const sockets: Socket[] = []
  const proxy = { url: '', sent: '', isSilent: false, cut: () => sockets.splice(0).map((each) => each.destroy()) }
  let own: (OwnAnswer & { count: number }) | null = null
  /** Resolves when the proxy has given the answer this many times. The answer stays until the next call. */
  async function answer(given: OwnAnswer | null, times = 0): Promise<void> {
    const counted = given && { ...given, count: 0 }
    own = counted
    await until(`${times} answers of the proxy`, () => (counted?.count ?? 0) >= times)
  }
  const server = createServer((client) => {
    const node = connect(shared.get('n1').apiPort, '127.0.0.1')
    sockets.push(client, node)
    client.on('data', (chunk) => {
      if (client.writableEnded) return
      proxy.sent += chunk
      if (own?.request.test(String(chunk))) {
        own.count++
        client.end(`HTTP/1.1 ${own.status} No\r\nconnection: close\r\n\r\n${own.body}`)
      } else node.write(chunk)
    })
    node.on('data', (chunk) => proxy.isSilent || client.write(edit(chunk.toString('latin1')), 'latin1'))
    client.on('error', () => {}).on('close', () => node.end())
    node.on('error', () => {}).on('close', () => client.end())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close() && proxy.cut())
  proxy.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return Object.assign(proxy, { answer })
}

/** The JSON objects in the text that have this field, and contain no other object. */
function objectsIn(text: string, field: string): readonly Fields[] {
  return (text.match(new RegExp(`\\{[^{}]*"${field}":[^{}]*\\}`, 'g')) ?? []).map((each) => JSON.parse(each))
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
      'bad-change': /cannot be stored.*extend/,
      huge: /cannot be stored.*MAX_COMMAND_BYTES/,
      nan: /cannot be stored.*json/i,
      'other-job': /cannot be stored.*no running job/,
      'odd-pause': /too odd/,
      'bad-result': /cannot be stored.*json/i,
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
      assert.equal(job.attempts, ['crash', 'bad-pause', 'odd-pause'].includes(id) ? 2 : 1, id)
      assertHas(await s.ask(`kv/${s.name}/${id}`), { code: 'key-not-found' })
    }
    await s.start('work', '', undefined, 'not a queue').endsWith('invalid-parameter')
  })

  inEachLanguage('an error that names no pause gets the backoff of the queue', async (s) => {
    await s.ask(`queues/${s.name}`, 'PUT', { minBackoff: '1h' })
    for (const id of ['backoff', 'again']) await s.add(id)
    s.start('work')
    assertHas(await s.jobWhen('backoff', 'delayed'), { attempts: 1 })
    assertHas(await s.jobWhen('again', 'done'), { attempts: 2 })
  })

  inEachLanguage('a worker keeps an outcome while the store or the disk is full, or a proxy answers', async (s, t) => {
    const proxy = await startProxy(t)
    const worker = await s.worker('', proxy.url)
    const request = /^POST \/v1\/transactions/
    const bodyOf = (code: string, succeeded?: false) => JSON.stringify({ code, detail: 'No room', succeeded })
    await proxy.answer({ request, status: 507, body: bodyOf('store-full', false) })
    worker.proceed()
    await proxy.answer({ request, status: 507, body: bodyOf('store-full', false) }, 2)
    await proxy.answer({ request, status: 507, body: bodyOf('storage-full') }, 1)
    await proxy.answer({ request, status: 404, body: '{"message":"No route"}' }, 1)
    await proxy.answer({ request, status: 502, body: '"Bad gateway"' }, 1)
    await proxy.answer(null)
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1, result: 'wait' })
    assertHas(await s.ask(`kv/${s.name}/a`), { value: 1 })
    assert.deepEqual(worker.lines, ['start a 1'])
  })

  for (const [status, body] of [
    [502, '<h1>Bad gateway</h1>'],
    [503, '["No server is available"]'],
  ] as const) {
    inEachLanguage(`calls, locks and workers outlast the ${status} page of a proxy`, async (s, t) => {
      async function startAtPage(task: string, option: string, subject: string) {
        const proxy = await startProxy(t)
        const hasAnswered = proxy.answer({ request: /^/, status, body }, 1)
        const program = s.start(task, option, proxy.url, subject)
        await hasAnswered
        await proxy.answer(null)
        return program
      }
      await s.add('a')
      await Promise.all([
        startAtPage('add', '', `${s.name}-added`).then((adder) => adder.endsWith()),
        startAtPage('lock', 'try', s.name).then((holder) => holder.endsWith('held true')),
        startAtPage('work', '', s.name).then((worker) => worker.says('start a 1')),
      ])
    })
  }

  inEachLanguage('a holder that asks for pings stops before its lock is free, when a proxy fails', async (s, t) => {
    const proxy = await startProxy(t)
    const holder = await s.holder('pings', proxy.url)
    await proxy.answer({ request: /^/, status: 502, body: '' })
    proxy.cut()
    await holder.says('lost')
    assert.notEqual(await s.lock(), undefined)
  })

  inEachLanguage('a worker reports a follow-up job with the id of its own job', async (s) => {
    await s.add('own-id')
    const worker = s.start('work', 'log')
    await s.jobWhen('own-id', 'done')
    assertHas(await s.job('next'), { state: 'delayed' })
    await until(() => worker.lines.length > 1)
    assert.match(worker.lines.slice(1).join('\n'), /^.*own-id.* cannot add a job with its own id.*$/)
  })

  it('python: a child that a handler forks ends on SIGTERM, and its worker does not', {
    skip: skips.python,
  }, async (t) => {
    const s = scene(t, 'python')
    await s.add('fork')
    const worker = s.start('work')
    assertHas(await s.jobWhen('fork', 'done'), { result: [-15, -15, -15, -15, -15] })
    worker.signal('SIGTERM')
    await worker.endsWith('start fork 1')
  })

  inEachLanguage('handlers that outlast their jobs keep their slots, and cost other jobs no attempt', async (s, t) => {
    let received = ''
    const proxy = await startProxy(t, (text) => {
      received += text
      return text
    })
    await s.add('a', 'hang')
    const worker = s.start('work', '', proxy.url)
    await worker.says('start a 1')
    function isReleased(id: string): boolean {
      const { token } = objectsIn(received, 'token').find((job) => job.id === id) as Fields
      return objectsIn(proxy.sent, 'release').some((finish) => finish.finishJob === id && finish.token === token)
    }
    await s.ask(`queues/${s.name}`, 'PUT', { maxRun: '1s', attempts: 1 })
    await s.jobWhen('a', 'failed')
    await s.offers(1)
    await s.ask(`queues/${s.name}`, 'PUT', { maxRun: '1h' })
    await s.add('b', 'hang')
    await s.add('c')
    await worker.says('start b 1')
    await s.ask(`jobs/${s.name}/b`, 'DELETE')
    await s.offers(0)
    assertHas(await s.jobWhen('c', 'waiting'), { attempts: 0 })
    assert.ok(!['a', 'b'].some(isReleased))
    worker.proceed()
    assertHas(await s.jobWhen('c', 'done'), { attempts: 1 })
    await s.offers(2)
    await until('the release of both attempts', () => ['a', 'b'].every(isReleased))
  })

  inEachLanguage('a handler of an earlier session keeps its slot until it returns', async (s, t) => {
    const proxy = await startProxy(t)
    await s.ask(`queues/${s.name}`, 'PUT', { attempts: 1 })
    await s.add('a', 'hang')
    const worker = s.start('work', '', proxy.url)
    await worker.says('start a 1')
    proxy.cut()
    await s.jobWhen('a', 'failed')
    await s.offers(1)
    worker.proceed()
    await s.offers(2)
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
      await s.offers(0)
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
