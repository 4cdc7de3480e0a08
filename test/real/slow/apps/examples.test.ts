// The examples in Python and Go, and the hooks of their packages. Both must keep the contract and behave well towards
// their clients.

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { after, before, describe, it, type TestContext } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { allChecks } from '../../../../src/cli/check-hooks/checks.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { exactJson } from '../../../../src/js/client/exact-json.ts'
import { appliedAt } from '../../../tools/api/fake-node.ts'
import { startApi } from '../../../tools/api/running-api.ts'
import {
  type Answer,
  pythonEnv,
  type ServiceOptions,
  ServiceProcess,
  whyNoGo,
  whyNoPython,
} from '../../../tools/apps/service-process.ts'
import { signedHeaders } from '../../../tools/apps/signed-headers.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { runCheckHooks } from '../../../tools/cli/command-line.ts'
import { startFakeSidecar } from '../../../tools/cli/fake-sidecar.ts'
import { FakeSidecar } from './fake-sidecar.ts'

interface Example {
  readonly commands: readonly string[]
  readonly start: (t: TestContext, options: ServiceOptions) => Promise<ServiceProcess>
  /** Asks for a change that has a further effect each time it is applied. */
  readonly change: (service: ServiceProcess, key?: string) => Promise<Answer>
  /** How often the change took effect. */
  readonly effects: (service: ServiceProcess) => Promise<unknown>
  /** An application with the same package, which rejects the command `13`, and returns the schedule of others. */
  readonly startRejecting: Example['start']
  /** Arguments that start `keysProgram` in this language. The URL of the sidecar follows. */
  readonly keys: () => Promise<readonly [string, ...string[]]>
}

const token = 'token-of-the-examples'

/**
 * Starts a program that proposes a command, uses keys, and then watches those that begin with `a/`. Returns its next
 * line, parsed.
 */
async function startKeys(
  t: TestContext,
  { keys }: Pick<Example, 'keys'>,
  url: string,
  variables: Readonly<Record<string, string>> = { API_TOKEN: token },
): Promise<() => Promise<unknown>> {
  const [program, ...given] = await keys()
  const env = { ...process.env, ...pythonEnv, ...variables }
  const child = spawn(program, [...given, url], { stdio: ['ignore', 'pipe', 'inherit'], env })
  t.after(() => child.kill('SIGKILL'))
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  return async () => exactJson.parse((await lines.next()).value)
}

const secret = `whsec_${Buffer.from('of the examples').toString('base64')}`

async function startBeside(t: TestContext, { start }: Pick<Example, 'start'>) {
  const sidecar = new FakeSidecar()
  const sidecarUrl = await sidecar.listen()
  t.after(() => sidecar.close())
  const open = async () => {
    const service = await start(t, { sidecarUrl })
    sidecar.attach(service.hooks)
    return service
  }
  return { sidecar, open, service: await open() }
}

function keepsTheContract({ commands, start, change, effects, startRejecting, keys }: Example): void {
  it('reads, writes and watches keys with a token, keeps the digits of a result, and learns why it is refused', async (t) => {
    const { node, port } = await startApi(t, { token })
    const id = '1234567890123456701'
    node.onPropose = async (command) => (command.kind === 'store' ? node.write(command) : appliedAt(42, { result: id }))
    const url = `http://127.0.0.1:${port}`
    const next = await startKeys(t, { keys }, url)
    assert.deepEqual(await next(), [BigInt(id), BigInt(id), 412, ['a/%', 'a/ü b'], true, null])
    assert.deepEqual(await next(), ['a/ü b'])
    const client = createClient({ url, token })
    t.after(() => client.close())
    await client.kv.set('a/2', 1)
    assert.deepEqual(await next(), ['a/2', 'a/ü b'])
    await client.kv.delete('a/ü b')
    assert.deepEqual(await next(), ['a/2'])
  })

  it('finds its token among the credentials of its service', async (t) => {
    const { node, port } = await startApi(t, { token })
    node.onPropose = async (command) =>
      command.kind === 'store' ? node.write(command) : appliedAt(42, { result: '7' })
    const directory = await temporaryDirectory(t)
    await writeFile(join(directory, 'API_TOKEN'), `${token}\n`)
    const next = await startKeys(t, { keys }, `http://127.0.0.1:${port}`, { CREDENTIALS_DIRECTORY: directory })
    assert.deepEqual(await next(), [7, 7, 412, ['a/%', 'a/ü b'], true, null])
  })

  it('forgets the keys that it watched when the sidecar sends all of them again', async (t) => {
    const set = (key: string) => `event: set\ndata: {"key":"${key}","value":1,"createdIndex":1,"modifiedIndex":1}\n\n`
    const synced = 'id: 9\nevent: synced\ndata: {"index":9}\n\n'
    const reset = 'event: reset\ndata: {"index":20}\n\n'
    const streams = [
      set('a/1'),
      set('a/2') + synced,
      reset + set('a/3'),
      set('a/4') + synced + reset + set('a/5') + synced,
    ]
    const sidecar = await startFakeSidecar(({ method, path, headers }) => {
      if (headers.accept === 'text/event-stream')
        return (response) => void response.writeHead(200, { 'content-type': 'text/event-stream' }).end(streams.shift())
      if (path === '/v1/kv') return { status: 200, body: { items: [], next: null } }
      return { status: 200, body: method === 'GET' ? { value: 1 } : { result: 1, modifiedIndex: 1, existed: true } }
    })
    t.after(() => sidecar.close())
    const next = await startKeys(t, { keys }, sidecar.url)
    await next()
    assert.deepEqual([await next(), await next(), await next()], [['a/2'], ['a/4'], ['a/5']])
    const watches = sidecar.requests.filter(({ headers }) => headers.accept === 'text/event-stream')
    assert.deepEqual(
      watches.slice(0, 4).map(({ headers }) => headers['last-event-id']),
      [undefined, undefined, '9', undefined],
    )
  })

  it('passes every conformance check, with two instances and signatures', async (t) => {
    const options = { secrets: `${secret} whsec_b2xk` }
    const [one, other] = await Promise.all([start(t, options), start(t, options)])
    const known = commands.flatMap((command) => ['--command', command])
    const argv = [one.hooks, '--peer', other.hooks, '--secret', secret, ...known, '--timeout-ms', '60000']
    const { exitCode, lines } = await runCheckHooks(argv)
    const notOk = lines.slice(1, -1).filter((line) => !line.startsWith('ok '))
    assert.equal(notOk.length, 1, notOk.join('\n'))
    assert.match(notOk[0] ?? '', /^skipped +leadership: there is no leadership hook/)
    assert.equal(lines.length, allChecks.length + 2)
    assert.equal(exitCode, 0)
  })

  it('changes its state once, although there is no leader at first and two answers are lost', async (t) => {
    const { sidecar, service } = await startBeside(t, { start })
    sidecar.leaderless = true
    const changed = change(service, 'order-1')
    await until('a refused proposal', async () => (sidecar.refused > 0 ? true : null))
    sidecar.losesAnswers = true
    sidecar.leaderless = false
    await sidecar.lostAnswers(2)
    sidecar.losesAnswers = false
    const first = await changed
    assert.equal(first.status, 200)
    assert.deepEqual(await change(service, 'order-1'), first)
    assert.equal(await effects(service), 1)
    assert.equal(sidecar.barriers, 1)
    await change(service)
    assert.equal(await effects(service), 2)
  })

  it('rejects a command, and names it', async (t) => {
    const { sidecar } = await startBeside(t, { start: startRejecting })
    for (const command of [12, 13, 14]) sidecar.append(command)
    assert.deepEqual(await sidecar.deliver(0), { status: 422, body: { index: 2, reason: 'this release is too old' } })
  })

  it('tells the application which schedule has proposed a command', async (t) => {
    const { hooks } = await startRejecting(t, {})
    const schedule = { name: 'nightly', due: '2027-01-31T03:00:00.000Z' }
    const body = JSON.stringify({
      after: 0,
      commands: [
        { index: 1, term: 1, timestamp: schedule.due, schedule, command: 1 },
        { index: 2, term: 1, timestamp: schedule.due, command: 2 },
      ],
    })
    const response = await fetch(`${hooks}/apply`, { method: 'POST', headers: signedHeaders('1-2', body), body })
    assert.deepEqual(await response.json(), { results: ['nightly 2027-01-31', null] })
  })

  it('answers the requests in progress after SIGTERM, and then ends', async (t) => {
    const { sidecar, service } = await startBeside(t, { start })
    sidecar.leaderless = true
    const changed = change(service)
    await until('a refused proposal', async () => (sidecar.refused > 0 ? true : null))
    const ended = service.stop('SIGTERM')
    await until('the refusal of new requests', async () => ((await service.get('/')).status === 503 ? true : null))
    sidecar.leaderless = false
    assert.equal((await changed).status, 200)
    assert.equal(await ended, 0)
    assert.equal(sidecar.log.length, 1)
  })
}

describe('the inventory in Python', { skip: whyNoPython() }, () => {
  const start = async (t: TestContext, options: ServiceOptions) =>
    await ServiceProcess.inventory(t, await temporaryDirectory(t), options)
  const move = (service: ServiceProcess, op: string, quantity: unknown, key?: string) =>
    service.post(`/articles/bolt/${op}`, { quantity }, key)

  keepsTheContract({
    commands: [
      '{"op":"receive","article":"screw-{n}","quantity":{n}}',
      '{"op":"receive","article":"bolt","quantity":3}',
      '{"op":"reserve","article":"bolt","quantity":4}',
    ],
    start,
    change: (service, key) => move(service, 'receive', 1, key),
    effects: async (service) => ((await service.get('/articles/bolt')).body as { readonly stock: number }).stock,
    keys: async () => {
      const program = `
import json, os, sys
from raft_sidecar import ConditionFailedError, Sidecar
raft = Sidecar(sys.argv[1], token=os.environ.get("API_TOKEN"))
result = raft.propose("next").result
raft.kv.set("a/%", result)
raft.kv.set("a/ü b", 1)
raft.kv.set("b", 1)
status = None
try:
    raft.kv.set("a/%", 1, if_absent=True)
except ConditionFailedError as error:
    status = error.status
value, keys = raft.kv.get("a/%").value, [item.key for item in raft.kv.list("a/")]
print(json.dumps([result, value, status, keys, raft.kv.delete("a/%"), raft.kv.get("a/%")]), flush=True)
keys, is_complete = set(), False
for type, data in raft.kv.watch("a/"):
    is_complete = type == "synced" or (is_complete and type != "reset")
    keys = set() if type == "reset" else keys | {data.key} if type == "set" else keys - {data.get("key")}
    if is_complete:
        print(json.dumps(sorted(keys)), flush=True)`
      return ['python3', '-c', program]
    },
    startRejecting: async (t, options) => {
      const program = `
import threading
from raft_sidecar.hooks import Hooks, PoisonCommand
def apply(command, entry):
    if command == 13:
        raise PoisonCommand("this release is too old")
    return entry.schedule and f"{entry.schedule.name} {entry.schedule.due:.10}"
print(f"http://127.0.0.1:{Hooks(apply).listen(0)}", flush=True)
threading.Event().wait()`
      return await ServiceProcess.start(t, ['python3', '-c', program], options)
    },
  })

  it('reserves only what is in stock, and refuses invalid requests', async (t) => {
    const { sidecar, service } = await startBeside(t, { start })
    assert.deepEqual(await move(service, 'receive', 5), { status: 200, body: { ok: true, stock: 5 } })
    assert.deepEqual(await move(service, 'reserve', 4), { status: 200, body: { ok: true, stock: 1 } })
    assert.deepEqual(await move(service, 'reserve', 2), { status: 409, body: { ok: false, stock: 1 } })
    assert.equal(sidecar.log.length, 3)
    assert.equal((await move(service, 'reserve', '2')).status, 404)
    assert.equal((await service.get('/elsewhere')).status, 404)
    assert.equal(sidecar.log.length, 3)
  })

  it('answers a command that its database cannot store, instead of stopping the delivery', async (t) => {
    const { sidecar } = await startBeside(t, { start })
    sidecar.append({ op: 'receive', article: 'bolt', quantity: 1e20 })
    sidecar.append({ op: 'receive', article: '\ud800', quantity: 1 })
    const refused = { ok: false, reason: 'This is not a command of the inventory' }
    assert.deepEqual(await sidecar.deliver(0), { status: 200, body: { results: [refused, refused] } })
  })

  it('keeps its state and its position over a SIGKILL', async (t) => {
    const directory = await temporaryDirectory(t)
    const inventory = (_: TestContext, options: ServiceOptions) => ServiceProcess.inventory(t, directory, options)
    const { sidecar, service, open } = await startBeside(t, { start: inventory })
    await move(service, 'receive', 5)
    await service.stop('SIGKILL')
    const again = await open()
    const response = await fetch(`${again.hooks}/position`, { headers: signedHeaders('position-1') })
    assert.deepEqual(await response.json(), {
      position: 1,
      machine: { version: 1, deterministic: true, digest: true },
    })
    assert.deepEqual(await sidecar.deliver(0), { status: 409, body: { position: 1 } })
    assert.deepEqual((await again.get('/articles/bolt')).body, { article: 'bolt', stock: 5 })
  })
})

describe('the limiter in Go', { skip: whyNoGo() }, () => {
  let directory = ''
  const limiter = join(import.meta.dirname, '../../../apps/go/limiter')
  /** Builds in the limiter's module, which knows where the package is. */
  const build = (...files: string[]) =>
    execFileSync('go', ['build', '-buildvcs=false', '-o', directory, ...files], { cwd: limiter })
  const built = new Set<string>()
  async function buildText(name: string, program: string): Promise<readonly [string]> {
    await writeFile(join(directory, `${name}.go`), program)
    if (!built.has(name)) build(join(directory, `${name}.go`))
    built.add(name)
    return [join(directory, name)]
  }
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'raft-sidecar-go-'))
    build()
  })
  after(() => rmSync(directory, { recursive: true }))
  const start = (t: TestContext, options: ServiceOptions) =>
    ServiceProcess.start(t, [join(directory, 'limiter'), '--limit', '2'], options)
  const call = (service: ServiceProcess, key?: string) => service.post('/calls/ada', null, key)
  const callsOf = async (service: ServiceProcess) =>
    ((await service.get('/calls')).body as Readonly<Record<string, number>>).ada

  keepsTheContract({
    commands: ['{"customer":"ada","limit":{n}}', '{"customer":"c{n}","limit":1}'],
    start,
    change: call,
    effects: callsOf,
    keys: () => {
      const program = `package main
import ("context"; "encoding/json"; "errors"; "os"; "sort"; rs "raft-sidecar.invalid/raftsidecar")
func main() {
	ctx, say := context.Background(), json.NewEncoder(os.Stdout).Encode
	raft, _ := rs.New(rs.Options{URL: os.Args[1], Token: os.Getenv("API_TOKEN")})
	kv := rs.NewKeys[any](raft)
	applied, _ := rs.Propose[any](ctx, raft, "next", rs.ProposeOptions{})
	kv.Set(ctx, "a/%", applied.Result, rs.SetOptions{})
	kv.Set(ctx, "a/ü b", 1, rs.SetOptions{})
	kv.Set(ctx, "b", 1, rs.SetOptions{})
	refusal := &rs.Error{}
	_, err := kv.Set(ctx, "a/%", 1, rs.SetOptions{IfAbsent: true})
	errors.As(err, &refusal)
	item, _ := kv.Get(ctx, "a/%")
	items, _ := kv.List(ctx, rs.ListOptions{Prefix: "a/"}).All()
	keys := []string{}
	for _, item := range items {
		keys = append(keys, item.Key)
	}
	existed, _ := kv.Delete(ctx, "a/%", rs.DeleteOptions{})
	missing, _ := kv.Get(ctx, "a/%")
	say([]any{applied.Result, item.Value, refusal.Status, keys, existed, missing.Value})
	known, isComplete := map[string]bool{}, false
	kv.Watch(ctx, "a/", func(event rs.KeyEvent[any]) error {
		switch event.Type {
		case "synced":
			isComplete = true
		case "reset":
			known, isComplete = map[string]bool{}, false
		case "set":
			known[event.Key] = true
		default:
			delete(known, event.Key)
		}
		if !isComplete {
			return nil
		}
		keys := []string{}
		for key := range known {
			keys = append(keys, key)
		}
		sort.Strings(keys)
		return say(keys)
	})
}`
      return buildText('keys', program)
    },
    startRejecting: async (t, options) => {
      const program = `package main
import ("context"; "fmt"; "net"; "net/http"; rs "raft-sidecar.invalid/raftsidecar")
func main() {
	hooks, _ := rs.NewHooks(rs.HooksOptions{Apply: func(_ context.Context, command rs.Command) (any, error) {
		if string(command.JSON) == "13" {
			return nil, &rs.PoisonCommand{Reason: "this release is too old"}
		}
		if command.Schedule != nil {
			return command.Schedule.Name + command.Schedule.Due.Format(" 2006-01-02"), nil
		}
		return nil, nil
	}})
	listener, _ := net.Listen("tcp", "127.0.0.1:0")
	fmt.Println("http://" + listener.Addr().String())
	http.Serve(listener, hooks)
}`
      return await ServiceProcess.start(t, await buildText('rejecting', program), options)
    },
  })

  it('refuses calls above the limit until the next minute, by the timestamps of the commands', async (t) => {
    const { sidecar, service } = await startBeside(t, { start })
    const statuses = async () => [await call(service), await call(service), await call(service)].map((a) => a.status)
    assert.deepEqual(await statuses(), [200, 200, 429])
    sidecar.nowMs += 60_000
    assert.deepEqual(await statuses(), [200, 200, 429])
    assert.equal(await callsOf(service), 2)
  })
})
