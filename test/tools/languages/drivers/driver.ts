// The driver of the TypeScript client. ../protocol.ts describes what it does.

import { EventEmitter, on, once } from 'node:events'
import {
  ChildrenError,
  type Client,
  createClient,
  type JobContext,
  JobError,
  type Worker,
} from '../../../../src/js/client/client.ts'
import { exactJson } from '../../../../src/js/client/exact-json.ts'
import type { Request } from '../protocol.ts'

/** The client checks the arguments, so they fit everywhere. */
type Args = Readonly<Record<string, never>> & Readonly<Record<'queue' | 'id' | 'name' | 'key' | 'prefix', string>>
type Calls = Readonly<Record<string, (args: Args, id: number) => unknown>>

let raft: Client
const workers = new Map<string, { readonly worker: Worker; readonly stopped: () => void }>()
const inboxes = new EventEmitter()
let scopes = 0

function send(message: object): void {
  process.stdout.write(`${exactJson.stringify(message)}\n`)
}

/** Returns the error of the call, if it has failed. */
async function answer({ id, call, args }: Request, known: Calls): Promise<unknown> {
  try {
    const act = known[call]
    if (act === undefined) throw new Error(`There is no call ${call}`)
    return send({ id, value: await act(args as Args, id) })
  } catch (error) {
    const { code, message } = error as { code?: string; message: string }
    const failed = error instanceof ChildrenError ? error.failed.map(({ position }) => position) : undefined
    send({ id, error: { code, message, failed } })
    return error
  }
}

async function runScope(id: number, given: object, known: Calls): Promise<unknown> {
  const scope = ++scopes
  const inbox = on(inboxes, String(scope)) as AsyncIterable<[Request]>
  send({ id, scope, given })
  let failure: unknown
  for await (const [request] of inbox) {
    const { value, invalid, message, retryIn } = request.args as Args
    if (request.call === 'return') return invalid ? cycle() : value
    if (request.call === 'fail') throw new JobError(String(message), retryIn === undefined ? {} : { retryIn })
    if (request.call === 'throw') throw new Error(message)
    if (request.call === 'rethrow') throw failure
    failure = (await answer(request, known)) ?? failure
  }
}

function cycle(): unknown {
  const list: unknown[] = []
  list.push(list)
  return list
}

function callsWithin(context: Pick<JobContext, 'signal'>): Calls {
  const { signal, onFinish, progress, snooze, step, sleep, waitFor, waitForAny, children } = context as JobContext
  const known: Calls = {
    async aborted() {
      if (!signal.aborted) await once(signal, 'abort')
      return signal.reason.code
    },
    onFinish: ({ changes = [] }) => onFinish(...changes),
    progress: ({ value, invalid }) => progress(invalid ? cycle() : value),
    snooze: ({ duration = 0 }) => snooze(duration),
    step: ({ name, ...options }, id) =>
      step(
        name,
        (inner) =>
          runScope(id, { name }, { ...callsWithin(inner), step: known.step, together: known.together } as Calls),
        defined(options),
      ),
    sleep: ({ name, duration = 0 }) => sleep(name, duration),
    async waitFor({ name, timeout = 0 }) {
      const value = await waitFor(name, { timeout })
      return { received: value !== undefined, value }
    },
    async waitForAny({ name, messages = [], timeout = 0 }) {
      const winner = await waitForAny<string>(name, messages, { timeout })
      return { received: winner !== undefined, ...winner }
    },
    children: ({ name, jobs = [] }) => children(name, jobs),
    saved: ({ name }) => (context as JobContext).saved(name),
    branch: ({ name }, id) => runScope(id, { name }, known),
    together({ calls = [], loose }, id) {
      const branches = (calls as Request[]).map((one) => () => known[one.call]?.(one.args as Args, id))
      return loose ? Promise.all(branches.map((branch) => branch())) : (context as JobContext).together(...branches)
    },
  }
  return known
}

async function all(items: AsyncIterable<unknown>): Promise<unknown[]> {
  const list: unknown[] = []
  for await (const item of items) list.push(item)
  return list
}

/** Leaves out the options that the suite has not given. */
function defined(options: object): never {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as never
}

const calls: Calls = {
  connect(options) {
    raft = createClient({ ...options, onError: (error) => send({ report: String(error) }) })
  },
  close: () => raft.close(),
  add: ({ queue, data, options = {}, timeout }) =>
    raft.queue(queue).add(data, defined({ ...options, timeoutMs: timeout })),
  addMany: ({ queue, list = [], options }) => raft.queue(queue).addMany(list, options),
  get: ({ queue, id }) => raft.queue(queue).get(id),
  result: ({ queue, id, timeout }) => raft.queue(queue).result(id, defined({ timeoutMs: timeout })),
  list: ({ queue, filter = {}, pageSize }) => all(raft.queue(queue).list(defined({ ...filter, pageSize }))),
  count: ({ queue, filter }) => raft.queue(queue).count(filter),
  retryAll: ({ queue, filter }) => raft.queue(queue).retryAll(filter),
  runAllNow: ({ queue, filter = {} }) => raft.queue(queue).runAllNow(filter),
  cancelAll: async ({ queue, filter = {} }) => (await raft.queue(queue).cancelAll(filter)).count,
  update: ({ queue, id, ...update }) => raft.queue(queue).update(id, defined(update)),
  send: ({ queue, id, name, value }) => raft.queue(queue).send(id, name, value),
  retry: ({ queue, id }) => raft.queue(queue).retry(id),
  remove: ({ queue, id }) => raft.queue(queue).remove(id),
  configure: ({ queue, settings = {} }) => raft.queue(queue).configure(settings),
  info: ({ queue }) => raft.queue(queue).info(),
  async events({ queue }, id) {
    for await (const item of raft.queue(queue).events()) send({ id, item })
  },
  work({ queue, slots, grace, names, version }, id) {
    const handlerOf = (handler?: string) => (job: object, context: JobContext) =>
      runScope(id, { ...job, version: context.version, handler }, callsWithin(context))
    const named = (names as string[] | undefined)?.map((name) => [name, handlerOf(name)])
    const worker = raft
      .queue(queue)
      .work(named ? Object.fromEntries(named) : handlerOf(), defined({ slots, graceMs: grace, version }))
    return new Promise<void>((stopped, reject) => {
      workers.set(queue, { worker, stopped })
      worker.ready.catch(reject)
    })
  },
  async stop({ queue }) {
    await workers.get(queue)?.worker.stop()
    workers.get(queue)?.stopped()
  },
  lock: ({ name, ...options }, id) =>
    raft.lock(name, (held) => runScope(id, { fencingToken: held.fencingToken }, callsWithin(held)), defined(options)),
  revokeLock: ({ name }) => raft.revokeLock(name),
  schedule: ({ name, ...schedule }) => raft.schedule(name, defined(schedule)),
  unschedule: ({ name }) => raft.unschedule(name),
  pauseSchedule: async ({ name }) => (await raft.pauseSchedule(name)).count > 0,
  resumeSchedule: async ({ name }) => (await raft.resumeSchedule(name)).count > 0,
  schedules: () => all(raft.schedules()),
  setKey: ({ key, value, ifNoneMatch, ...options }) =>
    raft.kv.set(key, value, defined({ ...options, ifNoneMatch: ifNoneMatch && '*' })),
  getKey: ({ key }) => raft.kv.get(key),
  deleteKey: ({ key, ...options }) => raft.kv.delete(key, defined(options)),
  deletePrefix: ({ prefix }) => raft.kv.deletePrefix(prefix),
  listKeys: (options) => all(raft.kv.list(options)),
  async watchKeys({ prefix }, id) {
    for await (const { type, data } of raft.kv.watch(prefix)) send({ id, item: { ...data, type } })
  },
  transaction: ({ conditions = [], changes = [], idempotencyKey }) =>
    raft.transaction({ if: conditions, then: changes }, defined({ idempotencyKey })),
  proposeBatch: ({ commands = [], ...options }) => raft.proposeBatch(commands, defined(options)),
  barrier: ({ timeout = 30_000, ...options }) => raft.barrier({ ...options, timeoutMs: timeout }),
  skip: ({ index, ...options }) => raft.skip(Number(index), defined(options)),
  leader: () => raft.leader(),
  propose: ({ command, timeout, ...options }) => raft.propose(command, defined({ ...options, timeoutMs: timeout })),
}

let rest = ''
process.stdin.setEncoding('utf8').on('data', (chunk) => {
  const lines = (rest + chunk).split('\n')
  rest = lines.pop() ?? ''
  for (const request of lines.map((line) => exactJson.parse(line) as Request)) {
    if (request.scope === undefined) void answer(request, calls)
    else inboxes.emit(String(request.scope), request)
  }
})
process.stdin.on('end', () => process.exit())
