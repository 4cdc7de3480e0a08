// `check-hooks --listener` passes both kinds of listener, finds each planted fault, and leaves existing data alone.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { it, type TestContext } from 'node:test'
import { Webhook } from 'standardwebhooks'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import type { Checked } from '../../../../src/cli/check-hooks/check.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { runCheckHooks } from '../../../tools/cli/command-line.ts'

interface Request {
  readonly after: number
  readonly commands: readonly { readonly index: number; readonly timestamp: string }[]
  readonly body: string
  readonly response: ServerResponse
}
type Reply = readonly [status: number, body?: unknown]
type Route = (request: Request) => Reply | Promise<Reply>

const path = '/in/hush/?key=hush%2Fhush'
const secret = `whsec_${Buffer.alloc(24, 'a').toString('base64')}`
const plain: Route = () => [202, 'thanks']
const sendingHeader: Route = ({ response }) => {
  response.setHeader('raft-probe', 'true')
  return [204]
}

function saving({
  position = 0,
  stored = (index: number) => index,
  told = (timestamp: string): unknown => timestamp,
  beforeSaving = (_: Request): Promise<void> | null => null,
} = {}): Route {
  let timestamp = ''
  return async (request) => {
    if (request.after !== position) return [409, { position, positionTimestamp: told(timestamp) }]
    const pause = beforeSaving(request)
    if (pause !== null) await pause
    for (const command of request.commands) [position, timestamp] = [stored(command.index), command.timestamp]
    return [204]
  }
}

/** Both copies of a batch of `overlap` pass the comparison of `after` before either one is saved. */
function racing(): Route {
  const waiting: (() => void)[] = []
  const meet = (resolve: () => void) => {
    if (waiting.push(resolve) === 2) for (const release of waiting.splice(0)) release()
  }
  return saving({ beforeSaving: ({ commands }) => (commands.length === 25 ? new Promise(meet) : null) })
}

function twoProcesses(): Route {
  const [routes, sockets] = [[saving(), saving()], new Set<unknown>()]
  return (request) => routes[[...sockets.add(request.response.socket)].indexOf(request.response.socket) % 2](request)
}

function failing(fails: (request: Request) => boolean, route = plain): Route {
  return (request) => (fails(request) ? [500] : route(request))
}

function isForged({ body, response }: Request): boolean {
  const header = (name: string) => String(response.req.headers[`webhook-${name}`])
  const seconds = Number(header('timestamp'))
  const expected = new Webhook(secret).sign(header('id'), new Date(seconds * 1000), Buffer.from(body))
  return Math.abs(Date.now() / 1000 - seconds) > 300 || !header('signature').split(' ').includes(expected)
}

async function serve(t: TestContext, route: Route) {
  const paths: unknown[] = []
  const server = createServer(async (request, response) => {
    paths.push(request.url)
    const body = await text(request)
    const [status, answer] = await route({ ...JSON.parse(body || '{}'), body, response })
    response.writeHead(status).end(Buffer.isBuffer(answer) ? answer : JSON.stringify(answer))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`, paths }
}

async function check(...args: readonly string[]) {
  const outcome = await runCheckHooks([...args, '--timeout-ms', '60000'])
  assert.doesNotMatch(outcome.stdout + outcome.stderr, /hush/)
  return outcome
}

async function examine(t: TestContext, route: Route, ...options: readonly string[]) {
  const { url, paths } = await serve(t, route)
  const usual = ['--allow-reset', '--json', '--no-secret', '--command', '{"sku":"bolt","count":{n}}']
  const { exitCode, stdout } = await check('--listener', url, ...usual, ...options)
  assert.deepEqual([...new Set(paths)], [path])
  const findings: readonly Checked[] = JSON.parse(stdout).findings
  const named = (wanted: Checked['status']) =>
    findings.filter(({ status }) => status === wanted).map(({ check }) => check)
  return { exitCode, stdout, failed: named('failed'), skipped: named('skipped') }
}

const correct: Record<string, readonly [Route, skipped: readonly string[]]> = {
  'only answers 2xx': [plain, ['position']],
  'echoes HTML': [() => [200, Buffer.from('Saved <html>')], ['position']],
  'saves its position': [saving({ told: () => undefined }), ['position-timestamp']],
  'saves its position and its timestamp': [saving(), []],
  'prints its timestamp as PostgreSQL does': [
    saving({ told: (time) => time.replace('T', ' ').replace('Z', '+00') }),
    [],
  ],
}
for (const [what, [route, expected]] of Object.entries(correct)) {
  it(`a listener that ${what} passes, with a limit of exactly 2 MiB`, async (t) => {
    const guarded = failing((request) => isForged(request) || request.body.length > 2 ** 21, route)
    const { exitCode, failed, skipped, stdout } = await examine(t, guarded, '--secret', secret)
    assert.deepEqual([exitCode, failed, skipped], [0, [], expected], stdout)
  })
}

const seen = new Set<number>()
const failingOn = (part: string, route = plain) => failing(({ body }) => body.includes(part), route)
const calling =
  (method: 'writeContinue' | 'destroy'): Route =>
  ({ response }) => {
    response[method]()
    return [204]
  }
const wrong: Record<string, readonly [Route, checks: string, sentence: RegExp, ...options: string[]]> = {
  redirects: [() => [308], 'apply', /redirects are not followed/],
  'quotes its path in a 404': [() => [404, `${path} ${decodeURIComponent(path)}`], 'apply', /was not found/],
  'has a position in each of two processes': [twoProcesses(), 'apply', /from one process/],
  'fails on an integer of 64 bits': [failingOn('"count":1234567890123456', saving()), 'large-integer', /its digits/],
  'is a web page': [() => [200, Buffer.from('<!DOCTYPE html><title>Shop</title>')], 'apply', /is a web page/],
  'closes the connection': [calling('destroy'), 'apply', /no complete answer/],
  'sends 100 Continue': [calling('writeContinue'), 'apply', /100 Continue/],
  'puts its position in quotes': [({ after }) => (after ? [409, { position: '3' }] : [204]), 'apply', /without quotes/],
  'fails on bytes': [failingOn('"bytes"'), 'bytes', /Ignore a command/],
  'fails on null': [failingOn('"command":null'), 'any-json', /Ignore a command/],
  'fails on a zero in its own field': [failingOn('bolt\\u0000', saving()), 'any-json', /your database/],
  'fails on missed': [failingOn('"missed"', saving()), 'missed,probe', /as on a new machine/],
  'takes less than 2 MiB': [failing(({ body }) => body.length >= 2 ** 21), 'large-batch', /answered 500/],
  'reads 32-bit indexes': [failing(({ after }) => after >= 2 ** 31), 'large-index', /64-bit/],
  'rounds its position': [saving({ stored: (index) => Number(index.toPrecision(15)) }), 'large-index', /64-bit/],
  'changes the timestamp': [
    saving({ told: (time) => new Date(Date.parse(time) - 1) }),
    'position-timestamp',
    /instead of/,
  ],
  'compares before it locks': [racing(), 'overlap', /take the write lock first/],
  'fails on a repeat': [
    failing(({ commands }) => commands.some(({ index }) => seen.size === seen.add(index).size)),
    'repeat,overlap',
    /Recognise a repeat/,
  ],
  'ignores signatures': [plain, 'signature', /unsigned was answered 202/, '--secret', secret],
}
for (const [what, [route, checks, sentence, ...options]] of Object.entries(wrong)) {
  it(`a listener that ${what} fails ${checks}`, async (t) => {
    const { exitCode, failed, stdout } = await examine(t, route, ...options)
    assert.deepEqual([exitCode, failed.join()], [1, checks], stdout)
    assert.match(stdout, sentence)
  })
}

const onProbe =
  (answer: Route, route = plain): Route =>
  (request) =>
    (request.commands.length === 0 ? answer : route)(request)
function crashingAtProbe(): Route {
  let hasCrashed = false
  return (request) => {
    hasCrashed ||= request.commands.length === 0
    return (hasCrashed ? calling('destroy') : plain)(request)
  }
}
function savingAfter(): Route {
  let position = 0
  return ({ after, commands }) => {
    if (commands.length > 0 && after !== position) return [409, { position }]
    position = commands.at(-1)?.index ?? after
    return [204]
  }
}
const probed: Record<string, readonly [Route, Checked['status'], sentence: RegExp]> = {
  'knows nothing of probes': [plain, 'ok', /without the header raft-probe/],
  'sends raft-probe': [sendingHeader, 'ok', /answers a probe$/],
  'names its position': [saving(), 'ok', /answers a probe$/],
  'refuses a probe': [onProbe(() => [400], saving()), 'skipped', /answered 400.*with 409 and the position/],
  'closes the connection of a probe': [onProbe(calling('destroy')), 'skipped', /no complete answer.*with 2xx/],
  'hides its position from a probe': [onProbe(plain, saving()), 'skipped', /does not notice an old database/],
  'fails on a probe with missed': [onProbe(failingOn('"missed":true')), 'skipped', /answered 500/],
  'has a position, and fails on a probe': [onProbe(() => [500], saving()), 'failed', /barriers can wait.*500/],
  'confirms a probe without its position': [onProbe(sendingHeader, saving()), 'failed', /saves no position/],
  'tells a probe another position': [onProbe(() => [409, { position: 1 }], saving()), 'failed', /1 instead of/],
  'saves the "after" of a probe': [savingAfter(), 'failed', /does not survive a probe.* save nothing$/],
  'crashes at a probe': [crashingAtProbe(), 'failed', /does not survive a probe.*no complete answer/],
}
for (const [what, [route, status, sentence]] of Object.entries(probed)) {
  it(`the check probe is ${status} for a listener that ${what}`, async (t) => {
    const { failed, stdout } = await examine(t, route)
    const found: Checked = JSON.parse(stdout).findings.find(({ check }: Checked) => check === 'probe')
    assert.deepEqual([found.status, failed], [status, status === 'failed' ? ['probe'] : []], stdout)
    assert.match(found.sentence, sentence)
  })
}

it('a listener that accepts unsigned requests fails, if no option is given', async (t) => {
  const { exitCode, stdout } = await check('--listener', (await serve(t, plain)).url, '--allow-reset')
  assert.deepEqual([exitCode, stdout.match(/(?<=^FAILED +)[\w-]+/gm)], [1, ['signature']])
})

const barriers = [
  ['The listener', path, undefined],
  ['The health check', '/healthz', 'delivered'],
  [null, path, 'applied'],
  [null, '/healthz', 'applied'],
] as const
for (const [culprit, caller, wait] of barriers) {
  const kind = caller === path ? 'a listener' : 'a health check'
  it(`${kind} that calls the barrier with wait=${wait} ${culprit ? 'fails' : 'passes'}`, async (t) => {
    const [port] = await freePorts(1)
    const raft = createClient({ url: `http://127.0.0.1:${port}` })
    t.after(() => raft.close())
    const route: Route = async ({ response }) => {
      if (response.req.url === caller) await raft.barrier({ wait })
      return [204]
    }
    const { url } = await serve(t, route)
    const options = ['--allow-reset', '--no-secret', '--node-port', `${port}`, '--health', '/healthz']
    const { exitCode, stdout } = await check('--listener', url, ...options)
    assert.equal(exitCode, culprit ? 1 : 0, stdout)
    assert.match(stdout, culprit ? new RegExp(`^FAILED +barrier: ${culprit} .*wait=applied$`, 'm') : /^ok +barrier:/m)
  })
}

it('a listener gets no request without --allow-reset or with wrong options, and only one if it has a position', async (t) => {
  const { url, paths } = await serve(t, saving({ position: 41 }))
  const refusals: readonly (readonly [args: readonly string[], message: RegExp, requests: number])[] = [
    [['--listener', url], /add --allow-reset/, 0],
    [[url, '--allow-reset'], /or add --listener/, 0],
    [['--listener', url, '--allow-reset', '--peer', url], /leave out --peer .* or --listener/, 0],
    [['--listener', url.replace('//', '//me:hush/hush@'), '--allow-reset'], /without a space, a password/, 0],
    [[url.replace(/\?.*/, ''), '--node-port', '4001'], /add --listener/, 0],
    [['--listener', url, '--allow-reset', '--health', '/healthz'], /together with --node-port/, 0],
    [['--listener', url, '--allow-reset', '--node-port', new URL(url).port], /Stop the node/, 0],
    [['--listener', url, '--allow-reset'], /is at position 41, so it holds data/, 1],
  ]
  for (const [args, message, requests] of refusals) {
    const { exitCode, stderr } = await check(...args)
    assert.deepEqual([exitCode, paths.length], [2, requests])
    assert.match(stderr, message)
  }
})

it('the check of hooks shows no password', async (t) => {
  const { url } = await serve(t, calling('destroy'))
  const { stdout } = await check(`http://me:hush@${new URL(url).host}/raft`, '--json')
  assert.match(stdout, /\*\*\*@\S+\/raft\/position got no complete answer/)
})
