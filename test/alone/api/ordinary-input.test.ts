// Requests as people type them with curl. Each works, or its answer names the remedy.

import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { linesType, startStoreApi } from '../../tools/api/store-api.ts'

const curlType = { 'content-type': 'application/x-www-form-urlencoded' }

test('lines that arrive where one JSON text is expected are refused with the way to send them', async (t) => {
  const { refuses } = await startStoreApi(t)
  for (const body of ['{"n":1}\n{"n":2}\n', '{"n":1}{"n":2}']) {
    await refuses(/^400 .*one job per line, send application\/x-ndjson;/, 'POST /v1/jobs/q', body, curlType)
    await refuses(/^400 .*application\/x-ndjson;/, 'POST /v1/jobs/finish', body)
    await refuses(/^400 .*x-ndjson to \/v1\/commands\/batch/, 'POST /v1/commands', body)
    await refuses(/^400 .*x-ndjson to \/v1\/transactions\/batch/, 'POST /v1/transactions', body)
  }
  await refuses(/^415 .*lines to \/v1\/commands\/batch/, 'POST /v1/commands', '1\n2', linesType)
  await refuses(/^415 .*x-ndjson for many jobs/, 'POST /v1/jobs/q', 'a,b', { 'content-type': 'text/csv' })
  await refuses(/after the end of the value\.$/, 'POST /v1/jobs/q', '{"n":1}}')
})

test('lines that have lost their line ends are refused with the option of curl that keeps them', async (t) => {
  const { refuses } = await startStoreApi(t)
  for (const path of ['jobs/q', 'jobs/finish', 'commands/batch', 'transactions/batch']) {
    await refuses(/^400 .*use `--data-binary @file`\.$/, `POST /v1/${path}`, '{"n":1}{"n":2}', linesType)
    await refuses(/^413 .*use `--data-binary @file`\.$/, `POST /v1/${path}`, '{"n":1}'.repeat(10_000), linesType)
  }
})

test('the other names of the content type for lines add one job for each line', async (t) => {
  const { ok } = await startStoreApi(t)
  for (const name of ['jsonl', 'ndjson', 'jsonlines', 'x-jsonlines']) {
    const { results } = await ok('POST /v1/jobs/q', '1\n2\n', { 'content-type': `application/${name}` })
    assert.equal(results.length, 2)
  }
})

test('a URL with a space or a letter beyond ASCII is refused with the advice to encode it', async (t) => {
  const { port } = await startStoreApi(t)
  for (const path of ['/v1/kv?prefix=Zoë', '/v1/kv?prefix=a b', '/v1/kv/a b']) {
    const socket = connect(port, '127.0.0.1')
    socket.write(`GET ${path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n`)
    assert.match(await text(socket), /^HTTP\/1.1 400 .*percent-encode/s, path)
  }
})

test('an object that curl sends to a key without a content type stays a string, and the answer warns', async (t) => {
  const { ok } = await startStoreApi(t)
  for (const query of ['', '?ttl=1h']) {
    assert.match((await ok(`PUT /v1/kv/k${query}`, '{"n":1}', curlType)).warning, /string.*application\/json/)
    assert.equal((await ok('GET /v1/kv/k')).value, '{"n":1}')
  }
  assert.equal((await ok('PUT /v1/kv/k', 'word', curlType)).warning, undefined)
  assert.equal((await ok('PUT /v1/kv/k', '{"n":1}', { 'content-type': 'text/plain' })).warning, undefined)
})
