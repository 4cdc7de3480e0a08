// The OpenAPI document passes a linter and is complete. `running-api.ts` checks every answer of this folder against it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createConfig, lintFromString } from '@redocly/openapi-core'
import { SampleLog } from '../../../../src/cli/check-hooks/log.ts'
import { codes } from '../../../../src/server/api/http/problem.ts'
import { ApplyBodyEncoder } from '../../../../src/server/delivery/http/apply-request.ts'
import { assertFits, readDocument } from '../../../tools/api/described.ts'
import { startApi } from '../../../tools/api/running-api.ts'

test('the document passes the recommended rules of a linter', async () => {
  const config = await createConfig({ extends: ['recommended'] })
  const problems = await lintFromString({ source: JSON.stringify(await readDocument()), config })
  assert.deepEqual(
    problems.map(({ ruleId, message, location }) => `${ruleId} ${location[0]?.pointer}: ${message}`),
    [],
  )
})

test('every parameter has a description, and every operation describes an error', async () => {
  const { paths } = await readDocument()
  for (const [path, methods] of Object.entries(paths)) {
    for (const [method, { parameters = [], responses }] of Object.entries(methods)) {
      for (const { name, description } of parameters) assert.ok(description, `${method} ${path}: ${name}`)
      assert.ok(
        Object.keys(responses).some((status) => status.startsWith('4')),
        `${method} ${path}`,
      )
    }
  }
})

test('the document describes the commands that the sidecar sends to the application', async () => {
  const document = await readDocument()
  const log = new SampleLog(0, ['{"op":"add"}'])
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  const bytes = { kind: 'bytes', payload: Buffer.from([255]) } as const
  const commands = [...log.append(1), log.appendAttributed('order-1', traceparent), log.appendOne(bytes)]
  const sent = JSON.parse(new ApplyBodyEncoder('test', 'n1').encode(0, commands).bytes.toString())
  const schema = document.webhooks.apply?.post?.requestBody?.content['application/json']?.schema
  assert.ok(schema !== undefined)
  assertFits(document, schema, sent, 'POST {APP_URL}/apply')
})

test('the document describes the requests to a listener, also after missed commands', async () => {
  const document = await readDocument()
  const schema = document.webhooks.listener?.post?.requestBody?.content['application/json']?.schema
  assert.ok(schema !== undefined)
  for (const isMissed of [false, true]) {
    const sent = JSON.parse(
      new ApplyBodyEncoder('test', 'n1', isMissed).encode(7, new SampleLog(7, ['{n}']).append(2)).bytes.toString(),
    )
    assert.equal('missed' in sent, isMissed)
    assertFits(document, schema, sent, 'POST {APP_WEBHOOK_URL}')
  }
})

test('the document describes raft-end in the request for a snapshot, and in its answer', async () => {
  const operation = (await readDocument()).webhooks.snapshot?.post
  assert.ok(operation?.parameters?.some(({ name }) => name === 'raft-end'))
  assert.ok(operation?.responses[200]?.headers?.['raft-end'])
})

test('every problem code is described by a route, except the codes of requests that reach no route', async () => {
  const { paths } = await readDocument()
  const answers = Object.values(paths).flatMap((methods) =>
    Object.values(methods).flatMap(({ responses }) => Object.values(responses)),
  )
  const described = answers.flatMap(({ content }) => Object.keys(content?.['application/problem+json']?.examples ?? {}))
  assert.deepEqual(
    Object.keys(codes).filter((code) => !described.includes(code)),
    ['headers-too-large', 'invalid-request', 'method-not-allowed', 'request-timeout'],
  )
})

test('the document is served without a token, and is the same each time', async (t) => {
  const { send } = await startApi(t, { token: 'a-long-enough-token' })
  const first = await send('GET', '/openapi.json')
  assert.equal(first.status, 200)
  assert.equal(first.headers['content-type'], 'application/json; charset=utf-8')
  assert.equal((await send('GET', '/openapi.json')).text, first.text)
})

test('assertFits accepts an answer that matches its schema, and rejects other answers', async () => {
  const document = await readDocument()
  const schema = { $ref: '#/components/schemas/Command' }
  const answer = { index: 1, term: 1, timestamp: '2026-11-23T05:00:00.123Z', result: null }
  assertFits(document, schema, answer, 'an answer')
  for (const wrong of [
    { ...answer, index: '1' },
    { ...answer, more: 1 },
    { index: 1, term: 1, result: null },
  ]) {
    assert.throws(() => assertFits(document, schema, wrong, 'an answer'), /does not fit/)
  }
})
