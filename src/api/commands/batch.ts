// POST /v1/commands/batch: many commands, one per line, proposed together after all of them were checked. The check and
// the answer yield to the event loop, because a large batch would otherwise delay heartbeats.

import { type Static, Type } from 'typebox'
import { ProposalError } from '../../errors.ts'
import type { AppliedCommand, NewCommand } from '../../node/contract.ts'
import { bodyTypeOf, commandTooLarge, readProposal, unsupported } from '../bodies/body.ts'
import { lineEndsAdvice, readOne } from '../bodies/several-values.ts'
import { answerWrite, commandText, resultText } from '../http/answer.ts'
import { refuseConditions } from '../http/parameters.ts'
import { ProblemResponse, Refusal } from '../http/problem.ts'
import { proposalHeadersOf } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { CommittedResponse } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { waitForMinIndex } from './barrier.ts'
import { CommandQuery, CommandResponse, proposalHeaders, proposalProblems, requireJson } from './commands.ts'

const maxLines = 10_000
/** Each line appends `/` and its number to the key of the batch. */
export const maxBatchKeyLength = 255 - '/10000'.length
export const maxBatchBytes = 16 * 1024 * 1024
/** About half a millisecond of work. */
const linesPerTurn = 250
const bytesPerTurn = 64 * 1024
const resultsPerTurn = 500
const carriageReturn = 13
const lineFeed = 10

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

export function addBatch(route: AddRoute, context: ApiContext): void {
  const { node, bodies, maxCommandBytes, maxPendingBytes } = context
  // The node refuses a batch that is larger than MAX_PENDING_BYTES.
  const maxBytes = Math.min(maxBatchBytes, maxPendingBytes)

  route(
    'POST /v1/commands/batch',
    {
      id: 'proposeBatch',
      tag: 'commands',
      summary: 'Propose many commands together',
      description:
        'The commands share one append and one round of replication, but they are not a transaction. A batch has at most 10,000 lines and 16 MiB, or MAX_PENDING_BYTES if that is less. When a line is not a command, `detail` names the line and nothing is proposed. With the Idempotency-Key K, line 1 has the key K/1. K can have at most 249 characters.',
      query: CommandQuery,
      headers: proposalHeaders,
      body: {
        'application/x-ndjson': Type.String({
          description: 'One JSON command per line, without empty lines between them',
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
      const type = bodyTypeOf(headers)
      if (type !== 'lines' && type !== 'form')
        throw unsupported(headers, 'a batch as application/x-ndjson in UTF-8, one JSON command per line')
      const { key: batchKey, traceparent } = proposalHeadersOf(headers, maxBatchKeyLength)
      const body = await readProposal(request, context, maxBytes, () => tooLarge(`more than ${maxBytes} bytes`))
      const { wait = 'applied' } = request.query
      let proposed: ReturnType<typeof node.proposeBatch>
      // Other bodies arrive while this one is checked and waits.
      const lease = bodies.hold(body.length)
      try {
        const commands: NewCommand[] = []
        await readLines(body, maxCommandBytes, (payload, line) => {
          requireJson(payload, `Line ${line}`)
          const key = batchKey === null ? null : `${batchKey}/${line}`
          commands.push({ kind: 'json', payload, key, traceparent })
        })
        proposed = node.proposeBatch(commands, wait, await waitForMinIndex(node, request))
      } finally {
        lease.close()
      }
      const results = await proposed
      const index = results.reduce((last, one) => Math.max(last, indexOfResult(one)), node.appliedIndex('application'))
      const text = await batchText(results, wait)
      answerWrite(reply, context, { index, term: node.currentTerm }, wait === 'committed' ? 202 : 200, text)
    },
  )
}

/** Calls `use` with each line, without its line end, and its number from 1. Throws Refusal, or what `use` throws. */
export async function readLines(
  body: Buffer,
  maxLineBytes: number,
  use: (line: Buffer, number: number) => void,
): Promise<void> {
  if (body.length === 0) throw new Refusal('invalid-command', 'The body is empty: send one JSON text per line.')
  let turnStart = 0
  for (let start = 0, number = 1; start < body.length; number++) {
    const next = body.indexOf(lineFeed, start)
    const end = next === -1 ? body.length : next
    const line = body.subarray(start, body[end - 1] === carriageReturn ? Math.max(start, end - 1) : end)
    if (line.length === 0 && number > 1 && isBlank(body.subarray(start))) return
    if (number > maxLines) throw tooLarge(`more than ${maxLines} lines`)
    if (line.length === 0) throw new Refusal('invalid-command', `Line ${number} is empty: send one JSON text per line.`)
    readOne(line, lineEndsAdvice, () => {
      if (line.length > maxLineBytes) throw commandTooLarge(`Line ${number}`, maxLineBytes)
      use(line, number)
    })
    start = end + 1
    if (number % linesPerTurn === 0 || start - turnStart >= bytesPerTurn) {
      turnStart = start
      await nextTurn()
    }
  }
}

function isBlank(rest: Buffer): boolean {
  return rest.every((byte) => byte === carriageReturn || byte === lineFeed)
}

function tooLarge(what: string): Refusal {
  return new Refusal('batch-too-large', `The batch has ${what}: send it in parts.`)
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

function indexOfResult(result: AppliedCommand | ProposalError): number {
  return result instanceof ProposalError ? (result.committed?.index ?? 0) : result.index
}

async function batchText(
  results: readonly (AppliedCommand | ProposalError)[],
  wait: 'applied' | 'committed',
): Promise<string> {
  const texts: string[] = []
  for (const result of results) {
    if (result instanceof ProposalError) texts.push(failureText(result))
    else texts.push(commandText(result, wait === 'committed' ? undefined : resultText(result)))
    if (texts.length % resultsPerTurn === 0) await nextTurn()
  }
  return `{"results":[${texts.join(',')}]}`
}

function failureText({ code, outcome, message, committed }: ProposalError): string {
  const place = committed === null ? {} : { index: committed.index, term: committed.term }
  const failure: BatchFailure = { code, outcome, detail: message, ...place }
  return JSON.stringify(failure)
}
