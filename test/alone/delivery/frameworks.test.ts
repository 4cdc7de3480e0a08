// What frameworks and their middleware do to the node's requests, and whether the node names the cause.

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib'
import { withoutQuotes } from '../../../src/server/api/cluster/error-texts.ts'
import { Batches } from '../../../src/server/delivery/batches/batches.ts'
import { Suspects } from '../../../src/server/delivery/batches/suspects.ts'
import { judgeApplyAnswer, judgeListenerAnswer } from '../../../src/server/delivery/http/answers.ts'
import { censorFor } from '../../../src/server/delivery/http/censor.ts'
import { answerOf } from '../../../src/server/delivery/http/response.ts'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { collect, jsonEntry } from '../../tools/delivery/fixtures.ts'
import { realClock, startStreamServer } from '../../tools/delivery/test-server.ts'

const commands = [jsonEntry(1, '"a"')]
const megabyte = Buffer.alloc(1024 * 1024)

async function webhookFor(t: TestContext, handle: Parameters<typeof startStreamServer>[0], headers = {}) {
  const server = await startStreamServer(handle)
  const options = { url: `${server.url}/raft`, cluster: 'orders', node: 'n1', clock: realClock, headers }
  const webhook = new Webhook({ ...options, maxResponseBytes: 100_000 })
  t.after(() => webhook.close().then(server.stop))
  return webhook
}

const reasonOf = (outcome: object) => ('reason' in outcome ? String(outcome.reason) : assert.fail('it did not fail'))

test('the results of an application that compresses unasked are not lost', async (t) => {
  for (const [encoding, pack] of [
    ['gzip', gzipSync],
    ['deflate', deflateSync],
    ['br', brotliCompressSync],
    ['UTF-8', Buffer.from],
  ] as const) {
    const webhook = await webhookFor(t, (_, response) =>
      response.writeHead(200, { 'content-encoding': encoding }).end(pack('{"results":[7]}')),
    )
    const outcome = await webhook.apply(0, commands)
    assert.deepEqual('results' in outcome && outcome.results, ['7'], encoding)
  }
})

test('an encoding that the node cannot read is named, and a packed answer keeps the limit for its size', async (t) => {
  const answering = (encoding: string, body: Buffer) =>
    webhookFor(t, (_, response) => response.writeHead(200, { 'content-encoding': encoding }).end(body))
  const unknown = await (await answering('zstd', Buffer.from([0x28, 0xb5]))).apply(0, commands)
  assert.match(reasonOf(unknown), /Content-Encoding zstd .* turn off compression/)
  const large = await (await answering('gzip', gzipSync(Buffer.alloc(50_000_000, ' ')))).apply(0, commands)
  assert.match(reasonOf(large), /too long/)
})

test('an encoded snapshot stays encoded, and a hidden end mark is blamed on the encoding', async (t) => {
  let isMarked = false
  const webhook = await webhookFor(t, (request, response) => {
    const end = isMarked ? String(request.headers['raft-end']) : ''
    const body = gzipSync(`state${end}`)
    const proof = isMarked ? { 'raft-end': end } : { 'content-length': body.length }
    response.writeHead(200, { 'content-encoding': 'gzip', 'raft-position': 1, ...proof }).end(body)
  })
  const state = (await webhook.snapshot()) ?? assert.fail()
  assert.deepEqual([await collect(state.body), state.encoding], [gzipSync('state'), 'gzip'])
  assert.match(state.doubt ?? '', /Content-Encoding gzip/)
  isMarked = true
  await assert.rejects(
    collect(((await webhook.snapshot()) ?? assert.fail()).body),
    /gzip, which hides the text of raft-end/,
  )
})

test('a restore succeeds when the application answers before the source has ended', async (t) => {
  let answered = () => {}
  const closed = new Promise<void>((resolve) => (answered = resolve))
  const webhook = await webhookFor(t, (request, response) =>
    request.resume().on('end', () => response.writeHead(204).end(() => setTimeout(answered, 50))),
  )
  async function* body() {
    yield Buffer.from('state')
    await closed
  }
  assert.deepEqual(await webhook.restore({ position: 1, body: body(), sizeBytes: 5 }), { type: 'restored' })
})

test('a server that hangs up on a large snapshot is said not to have read the body', async (t) => {
  const webhook = await webhookFor(t, (request) => request.socket.destroy())
  const body = Readable.from(Array.from({ length: 1000 }, () => megabyte))
  const outcome = await webhook.restore({ position: 1, body, sizeBytes: 1000 * megabyte.length })
  assert.match(reasonOf(outcome), /before it had read the body/)
})

for (const [location, sentence] of [
  ['https://shop.example/raft/apply', /to "https:\/\/shop.example\/raft\/apply".*X-Forwarded-Proto: https/],
  ['apply/', /to "http:\/\/127.0.0.1:\d+\/raft\/apply\/".*without a slash/],
  ['//ada:hunter22@login.example/in?token=hunter22', /to "http:\/\/login.example\/in".*exempt the route/],
  ['http://[', /301, a redirect, and redirects are not followed/],
] as const)
  test(`a redirect to ${location} is named with its remedy`, async (t) => {
    const webhook = await webhookFor(t, (_, response) => response.writeHead(301, { location }).end())
    const reason = reasonOf(await webhook.apply(0, commands))
    assert.match(reason, sentence)
    assert.doesNotMatch(reason, /hunter22/)
    assert.doesNotMatch(withoutQuotes(reason), /example|127/)
  })

test("the target of a redirect leaves out the key in a listener's URL", () => {
  const url = 'http://127.0.0.1:8080/hooks/k3y4711?token=s3cr3t99'
  const response = { status: 308, headers: { location: '/hooks/k3y4711/?token=s3cr3t99' }, bytes: Buffer.alloc(0) }
  const answer = answerOf(response, { url, maxBytes: 100, censor: censorFor({}, new URL(url)) })
  assert.match(
    reasonOf(judgeListenerAnswer(answer, 0)),
    /to "http:\/\/127.0.0.1:8080\/\*\*\*\/\*\*\*\/".*end APP_WEBHOOK_URL as/,
  )
})

test('no error quotes a value of APP_HEADERS', async (t) => {
  const headers = { authorization: 'Bearer t0k3n+/4711==', 'x-pin': '8642' }
  let status = 500
  const webhook = await webhookFor(
    t,
    (request, response) => {
      const { authorization = '', 'x-pin': pin } = request.headers
      const reason = `wrong: ${authorization}, ${authorization.slice(7)}, ${encodeURIComponent(authorization)}, ${pin}`
      response.writeHead(status).end(JSON.stringify({ index: 1, reason }))
    },
    headers,
  )
  const texts = [reasonOf(await webhook.apply(0, commands))]
  texts.push(reasonOf(await webhook.restore({ position: 1, body: Readable.from([]), sizeBytes: 0 })))
  texts.push(await webhook.snapshot().then(String, String), await webhook.position().then(String, String))
  status = 422
  texts.push(reasonOf(await webhook.apply(0, commands)))
  for (const text of texts) {
    assert.match(text, /wrong: \*\*\*/)
    assert.doesNotMatch(text, /t0k3n|8642/)
  }
})

test('a value of APP_HEADERS is hidden after an escape, and in what the parser quotes', async (t) => {
  const secret = 'Zq9SECRETsecret'
  for (const [status, body] of [
    [500, JSON.stringify({ error: `bad key:\n${secret}` })],
    [200, `${secret} is wrong`],
  ] as const) {
    const webhook = await webhookFor(t, (_, response) => response.writeHead(status).end(body), { 'x-key': secret })
    assert.doesNotMatch(reasonOf(await webhook.apply(0, commands)), /Zq9/)
  }
})

test('only a refusal that can depend on a command names that command', () => {
  const general = [
    [400, '<h1>Bad Request (400)</h1>'],
    [400, 'Invalid host header'],
    [400, 'No matching signature found'],
    [301, ''],
    [403, ''],
    [411, ''],
    [415, ''],
    [419, ''],
    [421, ''],
    [429, ''],
  ] as const
  const specific = [
    [400, 'quantity must be a number'],
    [413, ''],
    [500, ''],
  ] as const
  for (const judge of [(answer) => judgeListenerAnswer(answer, 0), (answer) => judgeApplyAnswer(answer, commands, 0)]) {
    const stopsAfter = ([status, body]) => {
      const batches = new Batches(new Suspects(null))
      // The first failure is from a deployment, which has brought the refusal.
      for (const answer of [
        { status: 502, body: '' },
        { status, body },
      ])
        batches.fail({ commands, lastIndex: 1 }, judge({ ...answer, retryAfter: null }))
      return batches.suspects.stopsAt
    }
    assert.deepEqual(
      general.map(stopsAfter),
      general.map(() => null),
    )
    assert.deepEqual(specific.map(stopsAfter), [1, 1, 1])
  }
})
