// JSON of a list that has no pages. It is made in pieces, so that no string and no turn grows with the list.

import { Readable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { FastifyReply } from 'fastify'

const itemsPerPiece = 200

export function* listPieces(items: readonly unknown[]): Generator<string, void, undefined> {
  yield '['
  for (let at = 0; at < items.length; at += itemsPerPiece)
    yield (at === 0 ? '' : ',') + JSON.stringify(items.slice(at, at + itemsPerPiece)).slice(1, -1)
  yield ']'
}

/** Answers with an object that has the list under this name. */
export function answerList(reply: FastifyReply, name: string, items: readonly unknown[]): FastifyReply {
  async function* pieces() {
    yield `{"${name}":`
    for (const piece of listPieces(items)) yield await nextTurn(piece)
    yield '}'
  }
  const body = items.length <= itemsPerPiece ? { [name]: items } : Readable.from(pieces(), { objectMode: false })
  return reply.header('content-type', 'application/json; charset=utf-8').send(body)
}
