// Mistakes with DNS and TLS, against real servers: what deliveries, health checks and the status say about each one.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import dns from 'node:dns'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer as plainServer } from 'node:http'
import { createServer as secureServer } from 'node:https'
import { type AddressInfo, createServer as rawServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import { setDefaultCACertificates } from 'node:tls'
import { until } from '../../../../scripts/harness/until.ts'
import { HealthCheck } from '../../../../src/server/delivery/http/health.ts'
import { Webhook } from '../../../../src/server/delivery/http/webhook.ts'
import { connectListener } from '../../../../src/server/delivery/listener/connect.ts'
import { applicationProblems } from '../../../../src/server/node/status/problems/application.ts'
import { listenerProblems } from '../../../../src/server/node/status/problems/listener.ts'
import { application, nodeStatus, listener as working } from '../../../tools/statuses.ts'
import { command, recordLog, setUpWith } from '../kit.ts'
import { setUp } from '../listener-kit.ts'

const issue = `
  for key in root middle shop; do openssl ecparam -genkey -noout -name prime256v1 -out $key.key; done
  openssl req -x509 -subj /CN=root -key root.key -days 100 -out root
  sign() { echo $4 > ext; openssl req -new -subj /CN=$2 -key $2.key | openssl x509 -req -extfile ext -days \${5:-9} -CA $3 -CAkey $3.key -CAcreateserial -out $1; }
  here=subjectAltName=IP:127.0.0.1
  sign middle middle root basicConstraints=CA:true
  sign good shop root $here; sign unchained shop middle $here; sign expired shop root $here 0
  sign misnamed shop root subjectAltName=DNS:shop`

const skip = spawnSync('openssl', ['version']).error !== undefined && 'openssl is not installed'
const directory = mkdtempSync(join(tmpdir(), 'raft-sidecar-tls-'))
const read = (name: string) => readFileSync(join(directory, name), 'utf8')
const secure = (cert: string, options = {}) => secureServer({ cert: read(cert), key: read('shop.key'), ...options })
const replying = (bytes: string) =>
  rawServer((socket) => socket.on('error', () => {}).once('data', () => socket.end(bytes)))
const refusing = (text: string) => replying(`HTTP/1.0 400 Bad Request\r\n\r\n${text}`)
const expectsTls = /expects TLS on that port\. Begin the URL with https:/

const mistakes: readonly (readonly [string, 'http' | 'https', () => Server, RegExp])[] = [
  ['http:// to a port with TLS', 'http', () => secure('good'), expectsTls],
  [
    'http:// to TLS in nginx',
    'http',
    () => refusing('<html>The plain HTTP request was sent to HTTPS port'),
    expectsTls,
  ],
  ['http:// to TLS in Go', 'http', () => refusing('Client sent an HTTP request to an HTTPS server.\n'), expectsTls],
  ['http:// to a port that sends an alert', 'http', () => replying('\x15\x03\x03\0\x02\x02\x46'), expectsTls],
  [
    'https:// to a plain port',
    'https',
    () => plainServer(),
    /does not speak TLS on that port\. Begin the URL with http:/,
  ],
  ['a demand for a certificate', 'https', () => secure('good', { requestCert: true }), /demands a TLS client cert/],
  [
    'that demand with TLS 1.2',
    'https',
    () => secure('good', { requestCert: true, maxVersion: 'TLSv1.2' }),
    /TLS has failed .* demands a client certificate/,
  ],
  ['that demand in nginx', 'http', () => refusing('No required SSL certificate was sent'), /demands a TLS client cert/],
  ['a missing intermediate', 'https', () => secure('unchained'), /no intermediate certificate.* whole chain/],
  ['an expired certificate', 'https', () => secure('expired'), /TLS has failed \(certificate has expired\)\. Renew/],
  ['a certificate for another name', 'https', () => secure('misnamed'), /TLS has failed .* Put a name of the cert/],
]

async function serve(t: TestContext, server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Returns what the status says once a command cannot be delivered to a listener. */
async function toListener(t: TestContext, url: string, healthPath: string | null, probes = false): Promise<string> {
  const { log, clock, disk } = setUp(5)
  const listener = connectListener({
    ...{ url, healthPath, cluster: 'shop', node: 'n1', timeoutMs: 30_000, secrets: [], clock, probes },
    ...{ random: () => 1, logger: recordLog([]), onFatal: assert.fail, maxBatchCommands: 9, maxBatchBytes: 999 },
    place: { load: () => ({ ...disk.saved, renumberedAfter: 0, renumberedThrough: 0 }), save: async () => {} },
  })
  listener.start(log, { answered: () => {}, listenerMoved: () => {} })
  listener.commit(probes ? 5 : 6)
  t.after(() => Promise.all([listener.close(), clock.advance(10_000)]))
  await until('a failure', () => listener.blocked !== null && !listener.blocked.includes('not answered yet'))
  const [problem] = listenerProblems('It', { ...working, ...listener.progress, lastAnswer: null }, nodeStatus())
  return `${problem?.what} ${problem?.next}`
}

/** The same for hooks. */
async function toHooks(t: TestContext, url: string, path: string | null): Promise<string> {
  const { clock } = setUp()
  const hooks = new Webhook({ url, cluster: 'shop', node: 'n1', clock })
  const gate =
    path === null ? undefined : new HealthCheck({ origin: url, path, clock, timeoutMs: 30_000, signer: null })
  const { log, delivery, start } = setUpWith(hooks, { gate })
  log.append(command(1))
  start()
  delivery.commit(1)
  t.after(() => Promise.all([hooks.close(), gate?.close()]))
  await until('a failure', () => delivery.blocked !== null && !delivery.blocked.includes('not answered yet'))
  const { blocked, isRunning, stopsAt } = delivery
  assert.equal(stopsAt, null)
  const view = { commitIndex: 1, url, waitingProposals: 0 }
  const [problem] = applicationProblems('It', { ...application, blocked, ...(isRunning && { isRunning }) }, view)
  return `${problem?.what} ${problem?.next}`
}

function toAll(t: TestContext, url: string): Promise<string[]> {
  const all = [null, '/healthz'].flatMap((path) => [toListener(t, url, path), toHooks(t, url, path)])
  return Promise.all([...all, toListener(t, url, null, true)])
}

after(() => rmSync(directory, { recursive: true }))

describe('the status', { skip }, () => {
  before(async () => {
    execFileSync('sh', ['-ec', issue], { cwd: directory, stdio: 'pipe' })
    setDefaultCACertificates([read('root')])
    const issuedMs = Date.now()
    await until('a certificate to expire', () => Date.now() > issuedMs + 1000)
  })

  for (const [mistake, scheme, server, remedy] of mistakes)
    it(`names ${mistake}, and blames neither a command nor a stopped application`, async (t) => {
      for (const said of await toAll(t, `${scheme}://${await serve(t, server())}`)) {
        assert.match(said, remedy)
        assert.doesNotMatch(said, /skip|stops at|start it|SSL routines|APP_WEBHOOK_PROBE/)
      }
    })
})

for (const [code, remedy] of [
  ['ENOTFOUND', /DNS does not know the host .* Correct the name/],
  ['EAI_AGAIN', /DNS has failed .* name servers/],
] as const)
  it(`the status names ${code} as a failure of DNS`, async (t) => {
    const error = Object.assign(new Error(`getaddrinfo ${code} shop.invalid`), { code })
    t.mock.method(dns, 'lookup', (_name, _options, done) => setImmediate(done, error))
    for (const said of await toAll(t, 'http://shop.invalid')) {
      assert.match(said, remedy)
      assert.doesNotMatch(said, /skip|stops at/)
    }
  })

it('the status blames no TLS and offers no skip when a proxy without a backend drops the connection', async (t) => {
  const said = await toListener(t, `http://${await serve(t, replying(''))}`, null)
  assert.match(said, /other side closed\. Delivery stops at command 6/)
  assert.doesNotMatch(said, /skip|TLS/)
  const section = /crashes or hangs it, read \\?"(.+?)\\?" in the manual/.exec(said)?.[1]
  assert.ok(readFileSync('docs/operate/troubleshooting.md', 'utf8').includes(`\n## ${section}\n`), said)
})
