// POST /v1/commands: proposes one command of the application, and answers with its place in the log and its result.

import { isUtf8 } from 'node:buffer'
import { type Static, Type } from 'typebox'
import { jsonProblem } from '../../json.ts'
import { bodyTypeOf, readProposal, unsupported } from '../bodies/body.ts'
import { linesAdvice, readOne } from '../bodies/several-values.ts'
import { answerWrite, commandText, resultText } from '../http/answer.ts'
import { refuseConditions } from '../http/parameters.ts'
import { type Code, Refusal } from '../http/problem.ts'
import { proposalHeadersOf } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { CommittedResponse, closed, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { waitForMinIndex } from './barrier.ts'

const batchAdvice = linesAdvice('command', '/v1/commands/batch')

export const CommandQuery = Type.Object(
  {
    timeout: Timeout,
    wait: Type.Optional(
      Type.Enum(['applied', 'committed'], {
        description: 'applied, the default: answer with the result; committed: answer 202 when it is committed',
      }),
    ),
  },
  closed,
)

export const CommandResponse = Type.Object(
  {
    ...CommittedResponse.properties,
    result: Type.Unknown({ description: 'What the application of this node answered; null without an application' }),
  },
  { $id: 'Command' },
)
export type CommandResponse = Static<typeof CommandResponse>

export const proposalHeaders = ['Idempotency-Key', 'traceparent', 'raft-min-index'] as const

/** Errors that every proposal can get. */
export const proposalProblems: readonly Code[] = [
  'invalid-command',
  'command-too-large',
  'idempotency-key-reused',
  'too-many-proposals',
  'too-many-keys',
  'no-leader',
  'not-a-member',
  'leadership-lost',
  'commit-timeout',
  'result-unknown',
  'storage-full',
  'unsupported-media-type',
]

export function addCommands(route: AddRoute, context: ApiContext): void {
  const { node, bodies } = context
  route(
    'POST /v1/commands',
    {
      id: 'propose',
      tag: 'commands',
      summary: 'Propose one command',
      description: 'Every node accepts it. The answer comes when the command is committed and applied on this node.',
      query: CommandQuery,
      headers: proposalHeaders,
      body: {
        'application/json': Type.Unknown({ description: 'Any JSON value, which is kept byte for byte' }),
        'application/octet-stream': Type.Unknown({ description: 'Opaque bytes' }),
      },
      answers: {
        200: json('The command is committed and applied', CommandResponse),
        202: json('The command is committed, for `wait=committed`', CommittedResponse),
      },
      problems: [...proposalProblems, 'apply-pending', 'command-skipped'],
      reader: 'application',
    },
    async (request, reply) => {
      const { headers } = request.raw
      refuseConditions(headers)
      const kept = proposalHeadersOf(headers)
      const type = bodyTypeOf(headers)
      const payload = await readProposal(request, context)
      if (payload.length === 0) throw new Refusal('invalid-command', 'The body is empty: it must hold the command.')
      const kind = type === 'json' || type === 'form' ? 'json' : 'bytes'
      if (kind === 'json') readOne(payload, batchAdvice, () => requireJson(payload, 'The body'))
      else if (type === 'lines')
        throw unsupported(headers, 'one command as application/json, or lines to /v1/commands/batch')
      else if (type !== 'bytes')
        throw unsupported(headers, 'a command as application/json in UTF-8 or application/octet-stream')
      const command = { kind, payload, ...kept } as const
      const leftMs = await waitForMinIndex(node, request, () => bodies.hold(payload.length))
      if (request.query.wait === 'committed') {
        const committed = await node.proposeCommitted(command, leftMs)
        answerWrite(reply, context, committed, 202, commandText(committed, undefined))
      } else {
        const applied = await node.propose(command, leftMs)
        answerWrite(reply, context, applied, 200, commandText(applied, resultText(applied)))
      }
    },
  )
}

/** Throws Refusal. `what` is the subject of its message, and `advice` its end. */
export function requireJson(text: Uint8Array, what: string): void {
  const problem = isUtf8(text) ? jsonProblem(text) : 'is not valid UTF-8, so it is not JSON'
  if (problem !== null) throw new Refusal('invalid-command', `${what} ${problem}.`)
}
