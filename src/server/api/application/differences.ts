// GET /v1/commands/{index}/results shows what each instance has answered to a command. POST /v1/application/compare
// asks all instances for the digests of their states.

import { type Static, Type } from 'typebox'
import { CompactedError } from '../../base/errors.ts'
import type { Node } from '../../node/contract.ts'
import { refuseBody } from '../bodies/body.ts'
import { beginCall } from '../http/min-index.ts'
import { indexOf } from '../http/parameters.ts'
import { type AddRoute, json } from '../http/route.ts'
import { nullable, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordAction } from '../store/recording.ts'
import { operatorProblems } from './schemas.ts'

const maxCommandLength = 4000

export const CommandResults = Type.Object(
  {
    index: Type.Integer(),
    command: nullable(
      Type.String(),
      `JSON text of the command, or base64 of its bytes, cut after ${maxCommandLength} characters. Null when the log of this node does not hold it`,
    ),
    results: Type.Array(
      Type.Object({
        member: Type.String(),
        result: nullable(Type.String(), 'JSON text, cut after 1,000 characters. Null when the member no longer has it'),
        before: nullable(Type.String(), 'The earlier result, if a replay has given another one'),
      }),
      { description: 'Of the voters, and of the other members that differ. Members that do not answer are missing' },
    ),
  },
  { $id: 'CommandResults' },
)
export type CommandResults = Static<typeof CommandResults>

export const ComparisonResponse = Type.Object(
  {
    index: nullable(Type.Integer(), 'The entry at which the instances were asked; null when none offers a digest'),
    outcome: Type.Enum(['equal', 'different', 'incomplete'], {
      description:
        'different: instances differ from each other, or a replay has changed one. incomplete: no digests differ, but some are missing or come from another version',
    }),
    instances: Type.Array(
      Type.Object({
        member: Type.String(),
        version: nullable(Type.Integer(), 'Only digests of one version are compared'),
        digest: nullable(Type.Integer(), 'Hash of its digest; null when it gave none'),
        problem: nullable(Type.String(), 'Why it gave none'),
        digestDiffersAt: Type.Optional(
          Type.Integer({ description: 'After a replay, its digest at this earlier entry was another one than before' }),
        ),
      }),
    ),
  },
  { $id: 'Comparison' },
)
export type ComparisonResponse = Static<typeof ComparisonResponse>

export function addDifferences(route: AddRoute, context: ApiContext): void {
  const { node } = context
  route(
    'GET /v1/commands/:index/results',
    {
      id: 'commandResults',
      role: 'read',
      tag: 'application',
      summary: 'Show a command, and what each instance has answered to it',
      description: 'Members keep the results of findings, and the newest 512 KiB of other results.',
      query: WaitQuery,
      params: { index: 'Index of the command' },
      headers: ['raft-min-index'],
      answers: { 200: json('The command and its results', CommandResults) },
      problems: ['too-many-streams'],
    },
    async (request, reply) => {
      const index = indexOf('index', request.params.index, 1)
      await beginCall(node, request)
      const build = async () => {
        const [command, quotes] = await Promise.all([commandAt(node, index), node.quoteResults(index)])
        const results = [...quotes].map(([member, quote]) => ({ member, ...quote }))
        return {
          index,
          command,
          results: results.sort((a, b) => a.member.localeCompare(b.member)),
        } satisfies CommandResults
      }
      await context.answers.send(reply, build, 'monitoring')
    },
  )

  route(
    'POST /v1/application/compare',
    {
      id: 'compareInstances',
      role: 'operator',
      tag: 'application',
      summary: 'Compare the states of all instances by their digests',
      description:
        'Different digests begin a finding, and equal digests end one. If a digest fails, the node repeats the comparison while the timeout allows.',
      query: WaitQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('The digest of each instance', ComparisonResponse) },
      problems: operatorProblems,
    },
    async (request) => {
      refuseBody(request.headers)
      const leftMs = await beginCall(node, request)
      const compared = await recordAction(context, request, ['compare-instances'], () => node.compareStates(leftMs))
      return { ...compared, instances: [...compared.instances] } satisfies ComparisonResponse
    },
  )
}

async function commandAt(node: Node, index: number): Promise<string | null> {
  try {
    const [command] = (await node.readCommitted(index - 1, 1, 1)).commands
    if (command?.index !== index) return null
    const bytes = Buffer.from(command.payload.subarray(0, 4 * maxCommandLength))
    const text = bytes.toString(command.kind === 'json' ? 'utf8' : 'base64')
    return text.length > maxCommandLength ? `${text.slice(0, maxCommandLength)}…` : text
  } catch (error) {
    if (error instanceof CompactedError) return null
    throw error
  }
}
