// The parser of server-sent events, with input that is split at every byte.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readEvents, type ServerEvent } from '../../../../../src/js/client/calls/event-stream.ts'

async function* partsOf(...parts: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* parts
}

const cases: readonly (readonly [what: string, text: string, events: readonly ServerEvent[]])[] = [
  ['an event', 'id: 7\ndata: {"a":1}\n\n', [{ type: 'message', id: '7', data: '{"a":1}' }]],
  ['an event with a name', 'event: leader\ndata: ü\n\n', [{ type: 'leader', id: '', data: 'ü' }]],
  ['fields without a space after the colon', 'data:1\nid:2\n\n', [{ type: 'message', id: '2', data: '1' }]],
  [
    'an event with several lines of data',
    'data: 1\ndata:  2\ndata\n\n',
    [{ type: 'message', id: '', data: '1\n 2\n' }],
  ],
  [
    'comments and unknown fields',
    ': still there\n\nretry: 5\nfoo: x\ndata: 1\n\n',
    ['', '1'].map((data) => ({ type: 'message', id: '', data })),
  ],
  ['an event with CRLF line ends', 'id: 1\r\ndata: 1\r\n\r\n', [{ type: 'message', id: '1', data: '1' }]],
  [
    'an event that keeps the id of the event before it',
    'id: 1\ndata: a\n\ndata: b\n\n',
    ['a', 'b'].map((data) => ({ type: 'message', id: '1', data })),
  ],
  [
    'an event that is followed by an id without data',
    'id: 1\ndata: a\n\nid: 5\n\n',
    [
      { type: 'message', id: '1', data: 'a' },
      { type: 'message', id: '5', data: '' },
    ],
  ],
  [
    'an event that is followed by a truncated event',
    'id: 1\ndata: a\n\nid: 2\ndata: b\n',
    [{ type: 'message', id: '1', data: 'a' }],
  ],
]
for (const [what, text, events] of cases) {
  test(`the client reads ${what}, wherever the input is split`, async () => {
    const bytes = Buffer.from(text)
    for (let at = 0; at <= bytes.length; at++) {
      const found: ServerEvent[] = []
      for await (const event of readEvents(partsOf(bytes.subarray(0, at), bytes.subarray(at)))) found.push(event)
      assert.deepEqual(found, events, `cut at ${at}`)
    }
  })
}

test('an event of more than 32 MiB is refused', async () => {
  const line = Buffer.from(`data: ${'x'.repeat(1024 * 1024)}\n`)
  await assert.rejects(readEvents(partsOf(...Array(40).fill(line))).next(), /longer than 32 MiB/)
})
