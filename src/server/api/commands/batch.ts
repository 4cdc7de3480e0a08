// POST /v1/commands/batch: many commands, one per line, proposed together after all of them were checked. The check and
// the answer yield to the event loop, because a large batch would otherwise delay heartbeats.

import { setImmediate as nextTurn } from 'node:timers/promises'
import type { FastifyReply } from 'fastify'
import { type Static, Type } from 'typebox'
import { ProposalError } from '../../base/errors.ts'
import type { AppliedCommand, NewCommand, ProposalWait } from '../../node/contract.ts'
import { bodyTypeOf, readProposal, unsupportedType } from '../bodies/body.ts'
import { requireJson } from '../bodies/json-body.ts'
import { maxBatchBodyBytes, maxBatchKeyLength, readLines, tooLarge } from '../bodies/lines.ts'
import { CallResponse } from '../channel/call.ts'
import { addRaftHeaders, answerWrite, commandAnswerText, resultText } from '../http/answer.ts'
import { waitForMinIndex } from '../http/min-index.ts'
import { refuseConditions } from '../http/parameters.ts'
import { ProblemResponse } from '../http/problem.ts'
import { proposalHeaders, proposalHeadersOf, proposalProblems } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { CommittedResponse, closed } from '../http/schemas.ts'
import { offHeap } from '../http/unsent.ts'
import type { ApiContext } from '../options.ts'
import { commandStartOf, readFields } from './keyed-line.ts'
import { requireReceiver } from './receiver.ts'
import { CommandQuery, CommandResponse } from './schemas.ts'
import { requireVersion } from './version.ts'

const resultsPerTurn = 500
const maxPieceLength = 4 * 1024 * 1024

const BatchQuery = Type.Object(
  {
    ...CommandQuery.properties,
    lines: Type.Optional(
      Type.Enum(['keyed'], {
        description:
          'keyed: each line is its own Idempotency-Key, a tab, its own traceparent, a tab, and the command. A line without a key gets the key K/LINE, if the request has the key K. A line without a traceparent gets that of the request',
      }),
    ),
  },
  closed,
)

const { code, detail, outcome, index, term } = ProblemResponse.properties
const BatchFailure = Type.Object({ code, detail, outcome, index, term })
type BatchFailure = Static<typeof BatchFailure>

export const BatchResponse = Type.Object(
  { results: Type.Array(Type.Union([CommandResponse, BatchFailure]), { description: 'In the order of the lines' }) },
  { $id: 'Batch' },
)
export type BatchResponse = Static<typeof BatchResponse>

const BatchCommittedResponse = Type.Object(
  { results: Type.Array(Type.Union([CommittedResponse, BatchFailure])) },
  { $id: 'BatchCommitted' },
)

/** Adds the route POST /v1/commands/batch. */
export function addBatch(route: AddRoute, context: ApiContext): void {
  const { node, bodies, maxCommandBytes, maxPendingBytes } = context
  // The node refuses a batch that is larger than MAX_PENDING_BYTES.
  const maxBytes = Math.min(maxBatchBodyBytes, maxPendingBytes)

  route(
    'POST /v1/commands/batch',
    {
      id: 'proposeBatch',
      role: 'application',
      tag: 'commands',
      summary: 'Propose many commands together',
      description:
        "The commands travel together and take effect in their order, but they are not a transaction. A batch has at most 10,000 lines and 16 MiB, or MAX_PENDING_BYTES if that is less. When a line is not a command, `detail` names the line and nothing is proposed. With the Idempotency-Key K, line 1 has the key K/1. K can have at most 249 characters. The order also holds across a failover, or a retry with the same key. Other writes may come between the lines. When a line is refused or times out, the node refuses the later lines that it has not yet sent to the leader. But the later lines go on if a line's idempotency key was already used for a different command, or if a line of `lines=keyed` gets `too-many-keys`.",
      query: BatchQuery,
      headers: proposalHeaders,
      body: {
        'application/x-ndjson': Type.String({
          description:
            'One JSON command per line, without empty lines between them. See `lines` for a key in each line',
        }),
      },
      answers: {
        200: json('The result of each line; some lines may have failed', BatchResponse),
        202: json('The same without results, for `wait=committed`', BatchCommittedResponse),
      },
      problems: [...proposalProblems, 'batch-too-large'],
      reader: 'application',
    },
    async (request, reply) => {
      const { headers } = request
      refuseConditions(headers)
      requireReceiver(node, request.query.wait)
      const type = bodyTypeOf(headers)
      if (type !== 'lines' && type !== 'form')
        throw unsupportedType(headers, 'a batch as application/x-ndjson in UTF-8, one JSON command per line')
      const { key: batchKey, traceparent: batchTrace } = proposalHeadersOf(headers, maxBatchKeyLength)
      const body = await readProposal(request, context, maxBytes, () => tooLarge(`more than ${maxBytes} bytes`))
      const { wait = 'applied' } = request.query
      let proposed: ReturnType<typeof node.proposeBatch>
      // Count this body against the memory budget until it is proposed, because other bodies arrive meanwhile.
      const lease = bodies.hold(body.length)
      try {
        const commands: NewCommand[] = []
        const take = (payload: Buffer, line: number, fields: Buffer | null) => {
          requireJson(payload, `Line ${line}`)
          const defaults = { key: batchKey === null ? null : `${batchKey}/${line}`, traceparent: batchTrace }
          const { key, traceparent } = fields === null ? defaults : readFields(fields, line, defaults)
          commands.push({ kind: 'json', payload, key, traceparent })
        }
        await readLines(body, maxCommandBytes, take, request.query.lines === 'keyed' ? commandStartOf : undefined)
        const leftMs = await waitForMinIndex(node, request)
        requireVersion(node, request.query.version)
        proposed = node.proposeBatch(commands, wait, leftMs)
      } finally {
        lease.close()
      }
      const results = await proposed
      const index = results.reduce((last, one) => Math.max(last, indexOfResult(one)), node.appliedIndex('application'))
      const texts = await batchTexts(results, wait)
      const status = wait === 'committed' ? 202 : 200
      if (texts.reduce((sum, { length }) => sum + length, 0) <= maxPieceLength)
        answerWrite(reply, context, { index, term: node.currentTerm }, status, `{"results":[${texts.join(',')}]}`)
      else await answerInPieces(reply.code(status).header('raft-index', index), context, texts)
    },
  )
}

/** Returns the log index of a line's command, or 0 if the command is not known to be committed. */
function indexOfResult(result: AppliedCommand | ProposalError): number {
  return result instanceof ProposalError ? (result.committed?.index ?? 0) : result.index
}

/** Returns the JSON of each line's result. */
async function batchTexts(results: readonly (AppliedCommand | ProposalError)[], wait: ProposalWait): Promise<string[]> {
  const texts: string[] = []
  for (const result of results) {
    if (result instanceof ProposalError) texts.push(failureText(result))
    else texts.push(commandAnswerText(result, wait === 'committed' ? undefined : resultText(result)))
    if (texts.length % resultsPerTurn === 0) await nextTurn()
  }
  return texts
}

/** Writes the answer piece by piece, because all results together may exceed the maximum length of a string. */
async function answerInPieces(reply: FastifyReply, context: ApiContext, texts: readonly string[]): Promise<void> {
  const response = reply.raw
  addRaftHeaders(reply.header('content-type', 'application/json; charset=utf-8').hijack(), context)
  response.writeHead(reply.statusCode, reply.getHeaders() as Record<string, string>)
  let wake = () => {}
  response.once('close', () => wake())
  let piece = '{"results":['
  for (const [at, text] of texts.entries()) {
    if (response.destroyed) return
    piece += at === 0 ? text : `,${text}`
    if (piece.length < maxPieceLength) continue
    context.answers.unsent.add(reply.request.socket, piece.length, 'write')
    // On a channel, other calls and a session must get their turn between the pieces. Through HTTP, the pieces do not
    // wait for the client, so that they are counted, and the results leave the heap.
    if (response instanceof CallResponse)
      await new Promise<void>((resolve) => {
        wake = resolve
        response.write(piece, () => resolve())
      })
    else response.write(offHeap(piece))
    piece = ''
    await nextTurn()
  }
  response.end(offHeap(`${piece}]}`))
}

/** Returns the JSON result of a batch line that has failed. */
function failureText({ code, outcome, message, committed }: ProposalError): string {
  const place = committed === null ? {} : { index: committed.index, term: committed.term }
  const failure: BatchFailure = { code, outcome, detail: message, ...place }
  return JSON.stringify(failure)
}
