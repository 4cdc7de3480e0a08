// POST /v1/commands: proposes one command of the application, and answers with its place in the log and its result.

import { Type } from 'typebox'
import { bodyTypeOf, readProposal, unsupportedType } from '../bodies/body.ts'
import { requireJson } from '../bodies/json-body.ts'
import { linesAdvice, readOne } from '../bodies/several-values.ts'
import { answerWrite, commandAnswerText, resultText } from '../http/answer.ts'
import { waitForMinIndex } from '../http/min-index.ts'
import { refuseConditions } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { proposalHeaders, proposalHeadersOf, proposalProblems } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { CommittedResponse } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { requireReceiver } from './receiver.ts'
import { CommandQuery, CommandResponse } from './schemas.ts'
import { requireVersion } from './version.ts'

const batchAdvice = linesAdvice('command', '/v1/commands/batch')

export function addCommands(route: AddRoute, context: ApiContext): void {
  const { node, bodies } = context
  route(
    'POST /v1/commands',
    {
      id: 'propose',
      role: 'application',
      tag: 'commands',
      summary: 'Propose one command',
      description:
        'Every node accepts it. The answer comes when the command is committed and applied on this node. It waits for a listener only with `wait=delivered`.',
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
      problems: [...proposalProblems, 'apply-pending', 'command-skipped', 'set-aside'],
      reader: 'application',
    },
    async (request, reply) => {
      const { headers } = request.raw
      const { wait } = request.query
      refuseConditions(headers)
      requireReceiver(node, wait)
      const kept = proposalHeadersOf(headers)
      const type = bodyTypeOf(headers)
      const payload = await readProposal(request, context)
      if (payload.length === 0) throw new Refusal('invalid-command', 'The body is empty: it must hold the command.')
      const kind = type === 'json' || type === 'form' ? 'json' : 'bytes'
      if (kind === 'json') readOne(payload, batchAdvice, () => requireJson(payload, 'The body'))
      else if (type === 'lines')
        throw unsupportedType(headers, 'one command as application/json, or lines to /v1/commands/batch')
      else if (type !== 'bytes')
        throw unsupportedType(headers, 'a command as application/json in UTF-8 or application/octet-stream')
      const command = { kind, payload, ...kept } as const
      const leftMs = await waitForMinIndex(node, request, () => bodies.hold(payload.length))
      requireVersion(node, request.query.version)
      if (wait === 'committed') {
        const committed = await node.proposeCommitted(command, leftMs)
        answerWrite(reply, context, committed, 202, commandAnswerText(committed, undefined))
      } else {
        const applied = await (wait === 'delivered'
          ? node.proposeDelivered(command, leftMs)
          : node.propose(command, leftMs))
        answerWrite(reply, context, applied, 200, commandAnswerText(applied, resultText(applied)))
      }
    },
  )
}
