// GET /v1/commands: committed commands in order, as pages, by long poll or as a stream.

import type { FastifyReply, FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import { CompactedError, ReadError } from '../../base/errors.ts'
import { CommandJsonWriter, maxJsonBytesOf } from '../../json/command-json.ts'
import type { LoggedCommand as Command, CommittedRead, Node } from '../../node/contract.ts'
import { answerJson } from '../http/answer.ts'
import {
  endOf,
  heartbeatMs,
  type NextEvents,
  portionBytes,
  sendEvents,
  streamOf,
  wantsEvents,
  whenConfirmed,
} from '../http/event-stream.ts'
import { beginCall } from '../http/min-index.ts'
import { indexOf, lastEventIdOf, limitOf, waitMsOf } from '../http/parameters.ts'
import { ProblemResponse, Refusal } from '../http/problem.ts'
import { type AddRoute, eventStream } from '../http/route.ts'
import { closed, LastEventId, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { withText } from './command-text.ts'
import { LoggedCommandResponse } from './schemas.ts'

/** Limit on the bytes of a page of commands. A larger command gets its own page. */
const pageBytes = 1024 * 1024
const portionCommands = 100

const ReadQuery = Type.Object(
  {
    after: Type.Optional(Type.String({ description: 'Index of the last command that the client has; 0 by default' })),
    limit: Type.Optional(Type.String({ description: 'Number of commands, 1 to 1000; 100 by default' })),
    wait: Type.Optional(
      Type.String({ description: '0ms to 60s: how long to wait for a command when there is none yet' }),
    ),
    text: Type.Optional(Type.Enum(['true', 'false'], { description: 'Whether `text` replaces `command`' })),
    timeout: Timeout,
    lastEventId: LastEventId,
  },
  closed,
)
type ReadQuery = Static<typeof ReadQuery>

export const ReadResponse = Type.Object(
  {
    commands: Type.Array(LoggedCommandResponse),
    through: Type.Integer({
      description: 'The answer covers every entry through this index. Use it as `after` in the next request',
    }),
  },
  { $id: 'Read' },
)
export type ReadResponse = Static<typeof ReadResponse>

/** Adds the route GET /v1/commands. */
export function addCommandLog(route: AddRoute, context: ApiContext): void {
  const { node, answers, streams } = context

  async function stream({ headers, query }: Request, reply: FastifyReply): Promise<FastifyReply> {
    if (query.limit !== undefined || query.wait !== undefined)
      throw new Refusal('invalid-parameter', 'A stream takes neither `limit` nor `wait`: leave them out.')
    const after = lastEventIdOf(headers, query) ?? parseAfterIndex(query)
    const open = () => {
      refuseUnknown(node, after)
      return commandsAfter(node, after, formatOf(query))
    }
    if (isAhead(node, after)) return sendEvents(reply, streamOf(whenConfirmed(node, open), reply, context), context)
    // A read before the stream begins lets the request fail if the log is compacted.
    await answers.make(
      reply,
      'stream',
      () => read(node, after).then(() => ({ body: '' })),
      () => {},
    )
    return sendEvents(reply, streamOf(commandsAfter(node, after, formatOf(query)), reply, context), context)
  }

  async function page({ query }: Request, reply: FastifyReply, timeoutMs: number): Promise<void> {
    const after = parseAfterIndex(query)
    const limit = limitOf(query.limit)
    const waitMs = waitMsOf(query.wait)
    const release = waitMs === 0 ? () => {} : streams.take()
    try {
      if (isAhead(node, after)) await catchUp(node, after, timeoutMs)
      await poll(context, reply, { after, limit, waitMs, format: formatOf(query) })
    } finally {
      release()
    }
  }

  route(
    'GET /v1/commands',
    {
      id: 'readCommands',
      role: 'read',
      tag: 'commands',
      summary: 'Read committed commands in order, or stream them',
      description:
        'A page holds at most 1 MiB or one command. With `accept: text/event-stream`, the answer is a stream without end. The `id` of an event is the index of its command. Comments, and ids without data, are heartbeats. When the log no longer holds the next command, the stream ends with the event `error`.',
      query: ReadQuery,
      headers: ['raft-min-index', 'Last-Event-ID'],
      answers: {
        200: {
          description: 'Commands after `after`',
          content: {
            'application/json': ReadResponse,
            ...eventStream({ command: LoggedCommandResponse, error: ProblemResponse }),
          },
        },
      },
      problems: ['compacted', 'too-many-streams'],
      reader: 'application',
      hasHead: false,
    },
    async (request, reply) => {
      const timeoutMs = await beginCall(node, request)
      return wantsEvents(request.headers) ? await stream(request, reply) : await page(request, reply, timeoutMs)
    },
  )
}

type Request = FastifyRequest<{ Querystring: ReadQuery }>

/** Returns the JSON of a command in an answer. */
type Format = (command: Command) => Buffer

function formatOf({ text }: ReadQuery): Format {
  return text === 'true' ? (command) => Buffer.from(JSON.stringify(withText(command))) : jsonOf
}

function parseAfterIndex({ after }: ReadQuery): number {
  return after === undefined ? 0 : indexOf('after', after)
}

/**
 * Whether the client's last index, `after`, is beyond what this node has applied. Either this node lags, or the index
 * is from another cluster.
 */
function isAhead(node: Node, after: number): boolean {
  return after > node.appliedIndex('store')
}

/**
 * Throws CompactedError if `after` lies beyond the end of the log, so that it must be from another cluster. Call this
 * only when the store has applied everything that is committed.
 */
function refuseUnknown(node: Node, after: number): void {
  if (!isAhead(node, after)) return
  const sentence =
    `Cannot read the log after ${after}: it ends at ${node.appliedIndex('store')}, so this position is from another cluster. ` +
    'Discard what you have from there, and read from 0 or from a snapshot'
  throw new CompactedError(node.status().firstIndex, sentence)
}

/**
 * Waits until this node has caught up, and then refuses an index `after` that lies beyond the end of the log. Without a
 * quorum, nothing is refused, and the client waits as usual.
 */
async function catchUp(node: Node, after: number, timeoutMs: number): Promise<void> {
  try {
    await node.readBarrier('store', timeoutMs)
  } catch (error) {
    if (error instanceof ReadError && error.code !== 'shutting-down') return
    throw error
  }
  refuseUnknown(node, after)
}

interface Poll {
  readonly after: number
  readonly limit: number
  readonly waitMs: number
  readonly format: Format
}

/** Answers with the commands after the index `after` as soon as there is one, or with none after `waitMs`. */
async function poll(context: ApiContext, reply: FastifyReply, { after, limit, waitMs, format }: Poll): Promise<void> {
  const { node, answers } = context
  const end = endOf(context, reply.raw)
  const deadlineMs = performance.now() + waitMs
  let at = after
  const build = async () => {
    const { commands, through } = await node.readCommitted(at, limit, pageBytes)
    const read = { commands, through: Math.max(at, through) }
    return { ...read, body: pageOf(read, format) }
  }
  for (;;) {
    const leftMs = await answers.make(reply, 'read', build, ({ commands, through, body }) => {
      at = through
      const leftMs = commands.length > 0 || end.aborted ? 0 : Math.ceil(deadlineMs - performance.now())
      if (leftMs <= 0) answerJson(reply, 200, body)
      return leftMs
    })
    if (leftMs <= 0) return
    await node.waitCommitted(at, leftMs, end)
  }
}

/** Returns the JSON body of an answer with these commands. */
function pageOf({ commands, through }: CommittedRead, format: Format): Buffer {
  const parts = commands.flatMap((command, at) => [Buffer.from(at === 0 ? '' : ','), format(command)])
  return Buffer.concat([Buffer.from('{"commands":['), ...parts, Buffer.from(`],"through":${through}}`)])
}

/** Reads the next committed commands after this index. Rejects with CompactedError if the log no longer has them. */
function read(node: Node, after: number): Promise<CommittedRead> {
  return node.readCommitted(after, portionCommands, portionBytes)
}

/** Returns the source of events for the commands after `start`. */
function commandsAfter(node: Node, start: number, format: Format): NextEvents {
  let after = start
  const build = async () => {
    const { commands, through } = await read(node, after)
    const end = Math.max(after, through)
    const events = commands.flatMap((command) => eventOf(command, format))
    // An id without data is not an event, but the client resumes after it. Otherwise it would resume from an older
    // index, which may be compacted by then.
    return { body: commands.length === 0 ? `:\nid: ${end}\n\n` : Buffer.concat(events), end }
  }
  return async (signal, budgeted) => {
    await node.waitCommitted(after, heartbeatMs, signal)
    const { body, end } = await budgeted(build)
    after = end
    return body
  }
}

/** Returns the bytes of the server-sent event for a command. */
function eventOf(command: Command, format: Format): readonly Uint8Array[] {
  const json = format(command)
  // JSON has line breaks only between tokens, where a space means the same.
  for (const lineBreak of ['\n', '\r']) {
    for (let at = json.indexOf(lineBreak); at !== -1; at = json.indexOf(lineBreak, at + 1)) json.write(' ', at)
  }
  return [Buffer.from(`id: ${command.index}\nevent: command\ndata: `), json, Buffer.from('\n\n')]
}

const writer = new CommandJsonWriter()

function jsonOf(command: Command): Buffer {
  const { payload, schedule: due = null, skipped: isSkipped } = command
  const json = Buffer.allocUnsafe(maxJsonBytesOf(command, payload.length, due !== null))
  return json.subarray(0, writer.put(json, 0, { command, version: 0, due, isSkipped }))
}
