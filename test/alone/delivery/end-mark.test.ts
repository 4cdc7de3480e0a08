// The proof that a snapshot has arrived whole.

import assert from 'node:assert/strict'
import type { OutgoingHttpHeaders } from 'node:http'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { judgeRestoreAnswer } from '../../../src/server/delivery/http/answers.ts'
import { withoutEndMark } from '../../../src/server/delivery/http/end-mark.ts'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { collect } from '../../tools/delivery/fixtures.ts'
import { realClock, startServer } from '../../tools/delivery/test-server.ts'

function inChunks(text: string, size: number): Readable {
  return Readable.from((text.match(new RegExp(`.{1,${size}}`, 'g')) ?? []).map((part) => Buffer.from(part)))
}

test('the mark is removed wherever the chunks end, and every cut is noticed', async () => {
  for (const state of ['', 'the whole state']) {
    const sent = `${state}#mark#`
    for (let size = 1; size <= sent.length; size++) {
      assert.equal(String(await collect(withoutEndMark(inChunks(sent, size), '#mark#'))), state)
      for (let length = 0; length < sent.length; length++)
        await assert.rejects(collect(withoutEndMark(inChunks(sent.slice(0, length), size), '#mark#')), /cut short/)
    }
  }
})

async function snapshotOf(answer: (mark: string) => readonly [OutgoingHttpHeaders, string]) {
  const server = await startServer((request, _body, response) => {
    const [headers, body] = answer(String(request.headers['raft-end']))
    response.writeHead(200, { 'raft-position': 7, ...headers }).end(body)
  })
  const webhook = new Webhook({ url: server.url, cluster: 'c', node: 'n1', clock: realClock })
  try {
    const state = await webhook.snapshot()
    assert(state !== null)
    return String(await collect(state.body))
  } finally {
    await webhook.close()
    await server.stop()
  }
}

test('an application that repeats raft-end must append it', async () => {
  assert.equal(await snapshotOf((mark) => [{ 'raft-end': mark }, `abc${mark}`]), 'abc')
  await assert.rejects(
    snapshotOf((mark) => [{ 'raft-end': mark }, 'ab']),
    /after 2 bytes without the text of raft-end/,
  )
  await assert.rejects(
    snapshotOf(() => [{ 'raft-end': 'c' }, 'abc']),
    /without the text of raft-end/,
  )
})

test('a snapshot in chunks needs raft-end, also if nothing suggests a proxy', async () => {
  await assert.rejects(
    snapshotOf(() => [{}, 'abc']),
    /without Content-Length or raft-end .*: send Content-Length, or repeat the header raft-end/,
  )
  assert.equal(await snapshotOf(() => [{ 'content-length': 3 }, 'abc']), 'abc')
})

test('a 413 for a snapshot names the limit of the server, and no setting for batches', () => {
  const outcome = JSON.stringify(judgeRestoreAnswer({ status: 413, retryAfter: null, body: '' }, false, 0))
  assert.match(outcome, /client_max_body_size/)
  assert.doesNotMatch(outcome, /APPLY_BATCH_BYTES/)
})
