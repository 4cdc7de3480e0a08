// Writes answers. Each has the header `raft-index`. Answers to writes are the hot path, so they bypass Fastify's reply
// and set all headers in one call.

import type { FastifyReply } from 'fastify'
import type { AppliedCommand, CommittedCommand } from '../../node/contract.ts'
import type { ApiContext } from '../options.ts'
import { offHeap, smallAnswerBytes } from './unsent.ts'

export function answerJson(reply: FastifyReply, status: number, json: string | Buffer): FastifyReply {
  const body = typeof json === 'string' ? offHeap(json) : json
  return reply.code(status).header('content-type', 'application/json; charset=utf-8').send(body)
}

/** Adds the headers to an answer that goes through Fastify's reply. */
export function addRaftHeaders(reply: FastifyReply, { node, closing }: Pick<ApiContext, 'node' | 'closing'>): void {
  // A route sets `raft-index` itself when its answer is newer than what this node has applied.
  if (!reply.hasHeader('raft-index')) {
    const { reader = 'store' } = reply.request.routeOptions.config
    reply.header('raft-index', node.appliedIndex(reader))
  }
  reply.header('raft-term', node.currentTerm)
  const leader = node.leader()
  if (leader !== null) reply.header('raft-leader', leader.id)
  if (closing.aborted) reply.header('connection', 'close')
}

/** `etag`: version of the key that was written. Null: the answer has no ETag. */
export function answerWrite(
  reply: FastifyReply,
  { node, closing, answers }: ApiContext,
  { index, term }: Pick<CommittedCommand, 'index' | 'term'>,
  status: number,
  json: string,
  etag: string | null = null,
): void {
  const sizeBytes = Buffer.byteLength(json)
  const headers = [
    'content-type',
    'application/json; charset=utf-8',
    'content-length',
    String(sizeBytes),
    'raft-index',
    String(index),
    'raft-term',
    String(term),
  ]
  const leader = node.leader()
  if (leader !== null) headers.push('raft-leader', leader.id)
  if (etag !== null) headers.push('etag', etag)
  if (closing.aborted) headers.push('connection', 'close')
  reply.raw.writeHead(status, headers)
  if (sizeBytes > smallAnswerBytes) answers.unsent.add(reply.request.socket, sizeBytes, 'write')
  // Text that is all ASCII skips the UTF-8 encoder.
  reply.raw.end(offHeap(json), sizeBytes === json.length ? 'latin1' : 'utf8')
}

/** `resultJson` is undefined when the answer does not wait for the result. */
export function commandAnswerText(
  { index, term, timestampMs, duplicate }: CommittedCommand,
  resultJson: string | undefined,
): string {
  const place = `{"index":${index},"term":${term},"timestamp":"${isoTime(timestampMs)}"`
  const end = duplicate ? ',"duplicate":true}' : '}'
  return resultJson === undefined ? place + end : `${place},"result":${resultJson}${end}`
}

/** The application's answer, byte for byte. A parser would round large numbers. */
export function resultText({ result }: AppliedCommand): string {
  return typeof result === 'string' ? result : result === null ? 'null' : JSON.stringify(result)
}

let lastMs = 0
let lastText = new Date(0).toISOString()

/** Caches the last text, because most commands of a batch have the same timestamp. */
export function isoTime(timestampMs: number): string {
  if (timestampMs !== lastMs) {
    lastText = new Date(timestampMs).toISOString()
    lastMs = timestampMs
  }
  return lastText
}
