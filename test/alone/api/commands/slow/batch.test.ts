// POST /v1/commands/batch.

import assert from 'node:assert/strict'
import { request } from 'node:http'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { readLines } from '../../../../../src/server/api/bodies/lines.ts'
import { ProposalError } from '../../../../../src/server/base/errors.ts'
import type { NewCommand } from '../../../../../src/server/node/contract.ts'
import { appliedAt, type FakeNode } from '../../../../tools/api/fake-node.ts'
import { type Reply, type Send, startApi } from '../../../../tools/api/running-api.ts'

const ndjson = { 'content-type': 'application/x-ndjson' }
const timestamp = '2026-11-23T05:00:00.123Z'
const MiB = 1024 * 1024

function batch(send: Send, body: string | Buffer, headers: Record<string, string> = {}, query = ''): Promise<Reply> {
  return send('POST', `/v1/commands/batch${query}`, { headers: { ...ndjson, ...headers }, body })
}

test('the commands of a batch are proposed together, and answered in order', async (t) => {
  const { node, send } = await startApi(t)
  const reply = await batch(send, '{"a": 1}\n 2 \n"\\n"\n')
  assert.equal(reply.status, 200)
  assert.deepEqual(reply.json, {
    results: [42, 43, 44].map((index) => ({ index, term: 3, timestamp, result: { ok: true } })),
  })
  assert.equal(reply.headers['raft-index'], '44')
  assert.equal(node.batches.length, 1)
  assert.deepEqual(textsOf(node), ['{"a": 1}', ' 2 ', '"\\n"'])
  assert.deepEqual([node.batches[0]?.wait, node.batches[0]?.timeoutMs], ['applied', 5_000])
  assert.ok(node.batches[0]?.commands.every(({ kind, key }) => kind === 'json' && key === null))
})

const bodies: readonly [what: string, body: string, lines: readonly string[]][] = [
  ['without a line end after the last line', '1\n2', ['1', '2']],
  ['of a single line', '1', ['1']],
  ['with CRLF line ends', '1\r\n2\r\n', ['1', '2']],
  ['with characters beyond ASCII', '"grüße ✓"\n"\u2028"', ['"grüße ✓"', '"\u2028"']],
]
for (const [what, body, lines] of bodies) {
  test(`a batch ${what} is read line by line`, async (t) => {
    const { node, send } = await startApi(t)
    assert.equal((await batch(send, body)).status, 200)
    assert.deepEqual(textsOf(node), lines)
  })
}

test('a batch is read correctly when every byte arrives in a separate chunk', async (t) => {
  const { port, node } = await startApi(t)
  const body = Buffer.from('{"grüße":"✓"}\n[1,2]\r\n3')
  const call = request({ port, host: '127.0.0.1', method: 'POST', path: '/v1/commands/batch', headers: ndjson })
  const answered = new Promise<number | undefined>((resolve) => {
    call.on('response', (response) => resolve(response.resume().statusCode))
  })
  for (const byte of body) await new Promise((resolve) => call.write(Buffer.of(byte), resolve))
  call.end()
  assert.equal(await answered, 200)
  assert.deepEqual(textsOf(node), ['{"grüße":"✓"}', '[1,2]', '3'])
})

test('a failed command does not fail its batch, and its result has the code and the outcome of the failure', async (t) => {
  const { node, send } = await startApi(t)
  node.onBatch = async () => [
    appliedAt(42, { result: null }),
    new ProposalError('leadership-lost', 'unknown', 'Why.'),
    new ProposalError('apply-pending', 'committed', 'Not yet.', { index: 43, term: 3 }),
    appliedAt(7, { duplicate: true }),
  ]
  const reply = await batch(send, '1\n2\n3\n4')
  assert.equal(reply.status, 200)
  assert.deepEqual(reply.json.results, [
    { index: 42, term: 3, timestamp, result: null },
    { code: 'leadership-lost', outcome: 'unknown', detail: 'Why.' },
    { code: 'apply-pending', outcome: 'committed', detail: 'Not yet.', index: 43, term: 3 },
    { index: 7, term: 3, timestamp, result: { ok: true }, duplicate: true },
  ])
  assert.equal(reply.headers['raft-index'], '43')
})

test('wait=committed answers 202 without results, and the timeout is passed on', async (t) => {
  const { node, send } = await startApi(t)
  const reply = await batch(send, '1\n', {}, '?wait=committed&timeout=10s')
  assert.equal(reply.status, 202)
  assert.deepEqual(reply.json.results, [{ index: 42, term: 3, timestamp }])
  assert.deepEqual([node.batches[0]?.wait, node.batches[0]?.timeoutMs], ['committed', 10_000])
})

test('a batch may end with empty lines', async (t) => {
  const { node, send } = await startApi(t)
  for (const end of ['\n\n', '\r\n\r\n']) await batch(send, `1\n2${end}`)
  assert.deepEqual(
    node.batches.map(({ commands }) => commands.length),
    [2, 2],
  )
})

test('a file whose line ends were removed by curl is refused with the option that keeps them', async (t) => {
  const { node, send } = await startApi(t)
  const reply = await batch(send, '{"a":1}{"a":2}', { 'content-type': 'application/x-www-form-urlencoded' })
  assert.deepEqual([reply.status, reply.json.code], [400, 'invalid-command'])
  assert.match(String(reply.json.detail), /^Line 1 is not valid JSON.* use `--data-binary @file`\.$/)
  assert.equal(node.batches.length, 0)
})

test('no command of a batch is proposed when there is no room for all of them', async (t) => {
  const { node, send } = await startApi(t)
  node.onBatch = () => Promise.reject(new ProposalError('too-many-proposals', 'not_applied', 'No room.'))
  const reply = await batch(send, '1\n2')
  assert.deepEqual(
    [reply.status, reply.json.code, reply.json.outcome, reply.headers['retry-after']],
    [429, 'too-many-proposals', 'not_applied', '1'],
  )
})

test('each command of a batch has an idempotency key that is derived from the key of the batch', async (t) => {
  const { node, send } = await startApi(t)
  const traceparent = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'
  await batch(send, '1\n2\n', { 'idempotency-key': '"K"', traceparent })
  const commands = node.batches[0]?.commands ?? []
  assert.deepEqual(
    commands.map(({ key }) => key),
    ['K/1', 'K/2'],
  )
  assert.ok(commands.every((command) => command.traceparent === traceparent))
  assert.equal((await batch(send, '1', { 'idempotency-key': 'k'.repeat(249) })).status, 200)
  const long = await batch(send, '1', { 'idempotency-key': 'k'.repeat(250) })
  assert.equal(long.json.code, 'invalid-parameter')
  assert.match(String(long.json.detail), /1 to 249 visible ASCII/)
})

const traceOf = (digit: string) => `00-${digit.repeat(32)}-${digit.repeat(16)}-01`

test('a keyed line has its own key and trace, and takes an empty field from the headers', async (t) => {
  const { node, send } = await startApi(t)
  const [own, shared, longest] = [traceOf('1'), traceOf('2'), 'k'.repeat(255)]
  const body = `a\t${own}\t1\n\t${own}\t[\t2]\r\n"\\"q"\t\t3\n\t\t4\n${longest}\tinvalid\t5\n\n`
  const fieldsWith = async (headers: Record<string, string>) => {
    assert.equal((await batch(send, body, headers, '?lines=keyed')).status, 200)
    return node.batches.at(-1)?.commands.map(({ key, traceparent }) => [key, traceparent])
  }
  assert.deepEqual(await fieldsWith({ 'idempotency-key': 'K', traceparent: shared }), [
    ['a', own],
    ['K/2', own],
    ['"q', shared],
    ['K/4', shared],
    [longest, null],
  ])
  assert.deepEqual((await fieldsWith({}))?.[3], [null, null])
  assert.deepEqual(textsOf(node), ['1', '[\t2]', '3', '4', '5'])
})

test('MAX_COMMAND_BYTES counts only the command of a keyed line', async (t) => {
  const { send } = await startApi(t)
  const sendOf = (bytes: number) => batch(send, `k\t${traceOf('1')}\t"${'x'.repeat(bytes - 2)}"`, {}, '?lines=keyed')
  assert.equal((await sendOf(1_024)).status, 200)
  assert.equal((await sendOf(1_025)).json.code, 'command-too-large')
})

for (const [what, line, code, detail] of [
  ['no tab', '2', 'invalid-command', /^Line 2 has fewer than two tabs/],
  ['one tab', 'k\t2', 'invalid-command', /^Line 2 has fewer than two tabs/],
  ['no command', 'k\t\t', 'invalid-command', /^Line 2 is not valid JSON/],
  ['a space in its key', 'a b\t\t2', 'invalid-parameter', /^The key of line 2 is not 1 to 255/],
  ['a byte order mark', '\ufeffk\t\t2', 'invalid-command', /^Line 2 begins with a byte order mark/],
  ['a key beyond ASCII', 'ü\t\t2', 'invalid-parameter', /^The key of line 2/],
  ['a key that is too long', `${'k'.repeat(256)}\t\t2`, 'invalid-parameter', /^The key of line 2/],
] as const) {
  test(`a keyed line with ${what} is refused, and no command is proposed`, async (t) => {
    const { node, send } = await startApi(t)
    const { status, json } = await batch(send, `a\t\t1\n${line}`, {}, '?lines=keyed')
    assert.deepEqual([status, json.code, json.outcome, node.batches.length], [400, code, 'not_applied', 0])
    assert.match(String(json.detail), detail)
  })
}

const refused: readonly [what: string, body: string | Buffer, status: number, code: string, detail: RegExp][] = [
  ['an empty body', '', 400, 'invalid-command', /The body is empty/],
  ['an empty line', '1\n\n2', 400, 'invalid-command', /^Line 2 is empty/],
  ['only empty lines', '\n\n', 400, 'invalid-command', /^Line 1 is empty/],
  ['an empty line that ends with CRLF', '1\r\n\r\n2', 400, 'invalid-command', /^Line 2 is empty/],
  ['a blank line', '1\n  \n2', 400, 'invalid-command', /^Line 2 is not valid JSON/],
  ['a line that is not JSON', '1\n2\n{', 400, 'invalid-command', /^Line 3 is not valid JSON/],
  [
    'a pretty-printed array',
    JSON.stringify([{ a: 1 }, 2], null, 2),
    400,
    'invalid-command',
    /^Line 1 .*pretty-printed/,
  ],
  ['an item of an array in each line', '[{"a":1}, \r\n{"a":2}]', 400, 'invalid-command', /^Line 1 .*pretty-printed/],
  ['lines that end only with CR', '{"a":1}\r{"a":2}\r', 400, 'invalid-command', /^Line 1 .*end only with CR/],
  ['many lines that end only with CR', '{"a":1}\r'.repeat(500), 413, 'command-too-large', /end only with CR/],
  ['two values in a line', '1 2\n', 400, 'invalid-command', /^Line 1 is not valid JSON/],
  [
    'a line that is nested too deeply',
    `1\n${'['.repeat(501)}${']'.repeat(501)}`,
    400,
    'invalid-command',
    /^Line 2 nests .*levels deep/,
  ],
  [
    'a line that is not UTF-8',
    Buffer.from([0x31, 0x0a, 0x22, 0xff, 0x22]),
    400,
    'invalid-command',
    /^Line 2 is not valid UTF-8/,
  ],
  [
    'a line that is too large',
    `1\n"${'x'.repeat(1_023)}"\n`,
    413,
    'command-too-large',
    /^Line 2 is larger than MAX_COMMAND_BYTES, which is 1024/,
  ],
  ['a line of a megabyte', `1\n"${'x'.repeat(1_000_000)}`, 413, 'command-too-large', /^Line 2 is larger/],
  ['too many lines', '1\n'.repeat(10_001), 413, 'batch-too-large', /more than 10000 lines/],
  ['too many bytes', Buffer.alloc(16 * MiB + 1, '1\n'), 413, 'batch-too-large', /more than 16777216 bytes/],
]
for (const [what, body, status, code, detail] of refused) {
  test(`a batch with ${what} is refused with ${status} ${code}, and no command is proposed`, async (t) => {
    const { node, send } = await startApi(t)
    const reply = await batch(send, body)
    assert.equal(reply.status, status)
    assert.deepEqual([reply.json.code, reply.json.outcome], [code, 'not_applied'])
    assert.match(String(reply.json.detail), detail)
    assert.equal(node.batches.length, 0)
    // The API has read the rest of the refused body, so the connection can be used again.
    assert.equal((await batch(send, '1')).status, 200)
  })
}

test('the largest batch is accepted: 10,000 lines, each of the largest size', async (t) => {
  const { node, send } = await startApi(t)
  const line = `"${'x'.repeat(1_022)}"`
  const reply = await batch(send, `${line}\r\n`.repeat(10_000))
  assert.equal(reply.status, 200)
  assert.equal((reply.json.results as object[]).length, 10_000)
  assert.equal(node.batches[0]?.commands.length, 10_000)
  assert.ok(textsOf(node).every((text) => text === line))
})

test('a batch that is larger than MAX_PENDING_BYTES is refused as too large', async (t) => {
  const { node, send } = await startApi(t, { maxPendingBytes: 2_000 })
  const reply = await batch(send, '"0123456789"\n'.repeat(200))
  assert.deepEqual([reply.status, reply.json.code], [413, 'batch-too-large'])
  assert.equal(node.batches.length, 0)
})

test('a large batch does not block the event loop', async (t) => {
  let turns = 0
  let turning = setImmediate(function count() {
    turns++
    turning = setImmediate(count)
  })
  t.after(() => clearImmediate(turning))
  /** Returns the largest number of lines that were read in one turn of the event loop. */
  async function mostPerTurn(line: string, count: number): Promise<number> {
    const body = Buffer.from(`${line}\n`.repeat(count))
    const byTurn = new Map<number, number>()
    const take = () => byTurn.set(turns, (byTurn.get(turns) ?? 0) + 1)
    await readLines(body, 2_000, take)
    return Math.max(...byTurn.values())
  }
  assert.ok((await mostPerTurn('1', 10_000)) <= 250)
  assert.ok((await mostPerTurn('x'.repeat(1_000), 1_000)) * 1_000 <= 130 * 1024)
})

for (const [contentType, status] of [
  ['application/x-ndjson', 200],
  ['Application/X-NDJSON; charset=utf-8', 200],
  ['application/x-ndjson; charset=latin1', 415],
  ['application/x-www-form-urlencoded', 200],
  ['application/json', 415],
] as const) {
  test(`a batch of content type ${contentType} is answered with ${status}`, async (t) => {
    const { send } = await startApi(t)
    assert.equal((await batch(send, '1', { 'content-type': contentType })).status, status)
    assert.equal((await batch(send, '1', { 'content-type': contentType, 'content-encoding': 'gzip' })).status, 415)
  })
}

test('an aborted batch proposes no command and releases its memory', async (t) => {
  const { port, node, send } = await startApi(t, { maxPendingBytes: 100_000 })
  for (let i = 0; i < 3; i++) {
    const call = request({ port, host: '127.0.0.1', method: 'POST', path: '/v1/commands/batch', headers: ndjson })
    call.on('error', () => {})
    await new Promise((resolve) => call.write('1\n'.repeat(4_000), resolve))
    call.destroy()
  }
  // This batch takes 90% of MAX_PENDING_BYTES, so it fits only if the aborted batches hold nothing.
  const line = `"${'x'.repeat(1_000)}"\n`
  await until('there is room again', async () => (await batch(send, line.repeat(90))).status === 200)
  assert.ok(node.batches.every(({ commands }) => commands.length === 90))
})

function textsOf(node: FakeNode): string[] {
  return (node.batches[0]?.commands ?? []).map(({ payload }: NewCommand) => Buffer.from(payload).toString())
}
