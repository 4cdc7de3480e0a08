// How a stream of events ends when it cannot get its next portion.

import assert from 'node:assert/strict'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import type { FastifyReply } from 'fastify'
import type { ErrorLog } from '../../../../src/server/api/http/error-log.ts'
import { opening, streamOf } from '../../../../src/server/api/http/event-stream.ts'
import type { ApiContext } from '../../../../src/server/api/options.ts'
import { ReadError } from '../../../../src/server/base/errors.ts'

test('a stream whose node has too many waiting reads ends without an error, so that the client reconnects', async () => {
  const errors = { failed: () => assert.fail('The node has logged a bug') } as unknown as ErrorLog
  const refusal = new ReadError('read-timeout', 'Cannot take another read')
  assert.equal(
    await text(streamOf(() => Promise.reject(refusal), {} as FastifyReply, { errors } as ApiContext)),
    opening,
  )
})
