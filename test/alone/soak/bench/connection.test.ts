import assert from 'node:assert/strict'
import { it } from 'node:test'
import { isComplete } from '../../../../scripts/bench/connection.ts'

it('a response is complete when its whole body has arrived, and not before', () => {
  const withLength = 'HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello'
  const inChunks = 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n'
  const withTrailers = `${inChunks.slice(0, -2)}Grpc-Trailer-Content-Type: application/grpc\r\n\r\n`
  for (const response of [withLength, inChunks, withTrailers]) {
    const lengths = Array.from({ length: response.length + 1 }, (_, length) => length)
    assert.deepEqual(
      lengths.filter((length) => isComplete(response.slice(0, length))),
      [response.length],
    )
  }
})
