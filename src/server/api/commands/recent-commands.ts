// GET /v1/commands/recent: the newest commands, or the command with an index or an idempotency key.

import { type Static, Type } from 'typebox'
import { beginCall } from '../http/min-index.ts'
import { indexOf, limitOf } from '../http/parameters.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, nullable, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { withText } from './command-text.ts'
import { LoggedCommandResponse } from './schemas.ts'

const RecentQuery = Type.Object(
  {
    search: Type.Optional(
      Type.String({
        description:
          'Only the command with this index, and the newest one with this idempotency key. The key of a batch finds its first line',
      }),
    ),
    before: Type.Optional(Type.String({ description: 'Read backwards from the entry before this index' })),
    limit: Type.Optional(Type.String({ description: 'Number of commands, 1 to 1000; 100 by default' })),
    timeout: Timeout,
  },
  closed,
)

const { command: _, ...commandFields } = LoggedCommandResponse.properties

export const RecentCommandsResponse = Type.Object(
  {
    commands: Type.Array(
      Type.Object({
        ...commandFields,
        isKeyNumbered: Type.Optional(Type.Literal(true, { description: 'A client library has chosen the key' })),
      }),
      { description: 'Newest first' },
    ),
    earlier: nullable(Type.Integer(), 'Use it as `before` to continue. Null when nothing is left to read'),
    commandBeforeLog: nullable(
      Type.Integer(),
      'Index of the last command before the log of this node. 0 if there is none. Null if it is unknown',
    ),
    missing: Type.Array(
      Type.Object({
        index: Type.Integer(),
        by: Type.Enum(['index', 'key']),
        reason: Type.Enum(['compacted', 'not-a-command', 'not-reached', 'before-beginning'], {
          description: 'before-beginning: the log of this cluster began after this index, for example with a restore',
        }),
      }),
      { description: 'Entries that `search` names, and why they are not in `commands`' },
    ),
  },
  { $id: 'RecentCommands' },
)
export type RecentCommandsResponse = Static<typeof RecentCommandsResponse>

export function addRecentCommands(route: AddRoute, { node, answers }: ApiContext): void {
  route(
    'GET /v1/commands/recent',
    {
      id: 'recentCommands',
      role: 'read',
      tag: 'commands',
      summary: 'List the newest commands, or find one by its index or its idempotency key',
      description:
        'A request reads only a part of the log of this node. So an answer may have fewer commands than `limit`, or none, although `earlier` is not null.',
      query: RecentQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('The commands, with their exact text', RecentCommandsResponse) },
      problems: ['too-many-streams'],
    },
    async (request, reply) => {
      const { search: text = null, before, limit } = request.query
      const search = {
        text,
        before: before === undefined ? Number.POSITIVE_INFINITY : indexOf('before', before),
        limit: limitOf(limit),
      }
      await beginCall(node, request)
      const build = async (): Promise<RecentCommandsResponse> => {
        const found = await node.findCommands(search)
        const commands = found.commands.map((command) => ({
          ...withText(command),
          ...(command.key !== null && node.store.isNumbered(command.key) && { isKeyNumbered: true as const }),
        }))
        return { ...found, commands, missing: [...found.missing] }
      }
      await answers.send(reply, build, text === null ? 'read' : 'search')
    },
  )
}
