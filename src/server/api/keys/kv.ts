// Keys of the built-in store. A write goes through the log. A read is linearizable, unless the client asks for the
// state of this node.

import type { FastifyReply, FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import type { AppliedCommand } from '../../node/contract.ts'
import { encodeSet, encodeStoreCommand, keyProblem, maxDeletedKeys } from '../../store/command.ts'
import type { TransactionChange } from '../../store/commands/transaction.ts'
import type { StoreResult } from '../../store/store.ts'
import { bodyTypeOf, readProposal, refuseBody } from '../bodies/body.ts'
import { checked, onOneLine, parseExact } from '../bodies/exact-body.ts'
import { looksLikeJson, valueJsonOf } from '../bodies/json-body.ts'
import { answerJson, answerWrite } from '../http/answer.ts'
import { tinyAnswerBytes } from '../http/answer-budget.ts'
import { sendEvents, streamOf, wantsEvents, whenConfirmed } from '../http/event-stream.ts'
import { beginCall, waitForMinIndex } from '../http/min-index.ts'
import { lastEventIdOf, limitOf, meaningless, refuseConditions, refuseKey } from '../http/parameters.ts'
import { nothingChanged, Refusal } from '../http/problem.ts'
import { proposalHeaders, proposalProblems } from '../http/proposal-headers.ts'
import { type AddRoute, eventStream, json } from '../http/route.ts'
import { CommittedResponse, closed, LastEventId, nullable, Page, Timeout, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordChange } from '../store/recording.ts'
import {
  answerFromStore,
  keyReused,
  maxPageLength,
  pageOf,
  ReadQuery,
  readJsonBody,
  readProblems,
  refusalOf,
  transactOne,
  writeStore,
} from '../store/store-calls.ts'
import { lifetimeFields, setOf } from '../store/transaction-body.ts'
import { conditionOf, etagOf, hasVersion } from './kv-condition.ts'
import { itemJson, KvEvents, KvItem, openKeys } from './kv-stream.ts'

const ListQuery = Type.Object(
  {
    ...ReadQuery.properties,
    prefix: Type.Optional(Type.String({ description: 'Only keys that begin with it; all keys by default' })),
    limit: Type.Optional(Type.String({ description: 'Number of items, 1 to 1000; 100 by default' })),
    after: Type.Optional(Type.String({ description: 'Only keys after this one: `next` of the previous page' })),
    lastEventId: LastEventId,
  },
  closed,
)

const DeletePrefixQuery = Type.Object(
  { timeout: Timeout, prefix: Type.String({ description: 'The beginning of the keys to delete; not empty' }) },
  closed,
)

const ReadsRequest = Type.Object({ keys: Type.Array(Type.String(), { maxItems: 10_000 }) }, closed)

const { key: Key } = KvItem.properties
const { duplicate } = CommittedResponse.properties

export const KvListResponse = Type.Object(
  {
    items: Type.Array(KvItem),
    ...Page,
  },
  { $id: 'KvList' },
)
export type KvListResponse = Static<typeof KvListResponse>

export const KvSetResponse = Type.Object(
  {
    key: Key,
    createdIndex: Type.Integer(),
    modifiedIndex: Type.Integer(),
    duplicate,
    warning: Type.Optional(Type.String({ description: 'The body looks like JSON, but is stored as a string' })),
  },
  { $id: 'KvSet' },
)
export type KvSetResponse = Static<typeof KvSetResponse>

export const KvDeleteResponse = Type.Object({ key: Key, existed: Type.Boolean(), duplicate }, { $id: 'KvDelete' })
export type KvDeleteResponse = Static<typeof KvDeleteResponse>

export const KvDeletePrefixResponse = Type.Object(
  { prefix: Type.String(), deleted: Type.Integer({ description: 'Number of deleted keys' }), duplicate },
  { $id: 'KvDeletePrefix' },
)
export type KvDeletePrefixResponse = Static<typeof KvDeletePrefixResponse>

/** The router has decoded the key, which is the rest of the path and may hold slashes, plain or as %2F. */
const params = { '*': 'May hold slashes, plain or as %2F; at most 1,024 bytes as UTF-8' } as const

/** Adds the routes that set, delete, read, list and watch keys. */
export function addKv(route: AddRoute, context: ApiContext): void {
  const { node, answers } = context

  route(
    'PUT /v1/kv/*',
    {
      id: 'setKey',
      role: 'application',
      tag: 'kv',
      summary: 'Set a key',
      description:
        'A body of the type application/json is any JSON value. A text/plain body, a body without a type, and one that curl sends by default are stored as a string. A write without `ttl` and `session` makes the key permanent.',
      query: Type.Object({ timeout: Timeout, ...lifetimeFields }, closed),
      params,
      headers: [...proposalHeaders, 'If-Match', 'If-None-Match'],
      body: { 'application/json': Type.Unknown({ description: 'Any JSON value' }), 'text/plain': Type.String() },
      answers: { 200: json('The key is set', KvSetResponse) },
      answerHeaders: ['ETag'],
      problems: [...proposalProblems, 'condition-failed', 'store-full', 'session-ended'],
    },
    async (request, reply) => {
      const key = keyOf(request)
      const condition = conditionOf(request.headers)
      const type = bodyTypeOf(request.headers)
      const body = await readProposal(request, context)
      const value = valueJsonOf(request, body, type)
      const { query } = request
      const applied =
        query.ttl === undefined && query.session === undefined
          ? await write(context, request, encodeSet(key, value, condition))
          : await setWithLifetime(context, request, key, setOf(key, onOneLine(value.toString()), query))
      answerResult(context, reply, { key }, applied, looksLikeJson(body, type) ? stringWarning : '')
    },
  )

  route(
    'DELETE /v1/kv/*',
    {
      id: 'deleteKey',
      role: 'application',
      tag: 'kv',
      summary: 'Delete a key',
      query: WaitQuery,
      params,
      headers: [...proposalHeaders, 'If-Match'],
      answers: { 200: json('The key no longer exists', KvDeleteResponse) },
      answerHeaders: ['ETag'],
      problems: [...proposalProblems, 'condition-failed'],
    },
    async (request, reply) => {
      const { headers } = request
      if (headers['if-none-match'] !== undefined) throw meaningless('If-None-Match')
      refuseBody(headers)
      const key = keyOf(request)
      const payload = encodeStoreCommand({ op: 'delete', key, ifModifiedIndex: conditionOf(headers) })
      answerResult(context, reply, { key }, await write(context, request, payload))
    },
  )

  route(
    'DELETE /v1/kv',
    {
      id: 'deletePrefix',
      role: 'application',
      tag: 'kv',
      summary: 'Delete all keys with a prefix',
      description: `All keys with the prefix are deleted together. If there are more than ${maxDeletedKeys}, none is deleted.`,
      query: DeletePrefixQuery,
      headers: proposalHeaders,
      answers: { 200: json('No key with this prefix is left', KvDeletePrefixResponse) },
      problems: [...proposalProblems, 'too-many-matches'],
    },
    async (request, reply) => {
      const { headers, query } = request
      refuseConditions(headers)
      refuseBody(headers)
      const { prefix } = query
      const problem = keyProblem(prefix)
      if (problem !== null) throw new Refusal('invalid-parameter', `The prefix ${problem}.`)
      const payload = encodeStoreCommand({ op: 'delete-prefix', prefix })
      recordChange(context, request, ['delete-prefix', prefix])
      const applied = await write(context, request, payload)
      answerResult(context, reply, { prefix }, applied)
    },
  )

  route(
    'GET /v1/kv/*',
    {
      id: 'getKey',
      role: 'read',
      tag: 'kv',
      summary: 'Read a key',
      query: ReadQuery,
      params,
      headers: ['raft-min-index', 'If-None-Match'],
      answers: {
        200: json('The item', KvItem),
        304: { description: 'The key still has the version of If-None-Match' },
      },
      answerHeaders: ['ETag'],
      problems: ['key-not-found', ...readProblems],
    },
    async (request, reply) => {
      const { headers, query } = request
      refuseKey(headers)
      if (headers['if-match'] !== undefined) throw meaningless('If-Match')
      const key = keyOf(request)
      const leftMs = await waitForMinIndex(node, request)
      if (query.consistency === 'local') node.noteLocalRead()
      else await node.readBarrier('store', leftMs)
      const read = () => {
        const item = node.store.get(key)
        if (item === null) throw new Refusal('key-not-found', `The key ${JSON.stringify(key)} does not exist.`)
        const etag = etagOf(item.modifiedIndex)
        return { etag, body: hasVersion(headers, etag) ? '' : itemJson(node.store, item) }
      }
      const answer = ({ etag, body }: ReturnType<typeof read>) => {
        reply.header('etag', etag)
        if (body === '') reply.code(304).send()
        else answerJson(reply, 200, body)
      }
      const found = read()
      // Reading a small key is the most frequent read, so it does without the budget.
      return found.body.length <= tinyAnswerBytes ? answer(found) : answers.make(reply, 'read', read, answer)
    },
  )

  route(
    'GET /v1/kv',
    {
      id: 'listKeys',
      role: 'read',
      tag: 'kv',
      summary: 'List keys in order, or watch them',
      description:
        'A page ends early when its items are large. With `accept: text/event-stream`, the answer is a stream without end: the current items as `set`, then `synced`, then every change. Without a leader, the stream waits. `Last-Event-ID` resumes it on any node. When the changes since then are no longer known, the stream begins with `reset`: forget all items, because the current ones follow.',
      query: ListQuery,
      headers: ['raft-min-index', 'Last-Event-ID'],
      answers: {
        200: {
          description: 'A page',
          content: { 'application/json': KvListResponse, ...eventStream(KvEvents.properties) },
        },
      },
      problems: readProblems,
      hasHead: false,
    },
    async (request, reply) => {
      const { prefix = '', after = null, limit, consistency } = request.query
      const isWatch = wantsEvents(request.headers)
      if (isWatch && (limit !== undefined || after !== null))
        throw new Refusal('invalid-parameter', 'A stream takes neither `limit` nor `after`: leave them out.')
      const count = limitOf(limit)
      const lastId = lastEventIdOf(request.headers, request.query)
      const leftMs = await beginCall(node, request)
      const isLocal = consistency === 'local'
      if (isWatch) {
        const open = () => openKeys(node, prefix, lastId)
        return sendEvents(reply, streamOf(isLocal ? open() : whenConfirmed(node, open), reply, context), context)
      }
      if (isLocal) node.noteLocalRead()
      else await node.readBarrier('store', leftMs)
      return answers.send(reply, () => {
        const { store } = node
        return pageOf(
          'items',
          store.list(prefix, after),
          count,
          (item) => itemJson(store, item),
          ({ key }) => key,
        )
      })
    },
  )

  route(
    'POST /v1/reads',
    {
      id: 'getKeys',
      role: 'read',
      tag: 'kv',
      summary: 'Read many keys at the same index',
      description: 'The answer ends early when its items are large: then ask again for the rest.',
      query: ReadQuery,
      headers: ['raft-min-index'],
      body: { 'application/json': ReadsRequest },
      answers: { 200: json('The item of each key, or null', Type.Object({ items: Type.Array(nullable(KvItem)) })) },
      problems: [
        ...readProblems,
        'invalid-command',
        'command-too-large',
        'too-many-proposals',
        'unsupported-media-type',
      ],
    },
    async (request, reply) => {
      const { keys } = checked(
        ReadsRequest,
        parseExact(await readJsonBody(context, request), 'The body', []).parsed,
        'The body',
      )
      const problem = keys.map(keyProblem).find((each) => each !== null)
      if (problem !== undefined) throw new Refusal('invalid-parameter', `A key ${problem}.`)
      await answerFromStore(context, reply, (store) => {
        const items: string[] = []
        let length = 0
        for (const key of keys) {
          const item = store.get(key)
          items.push(item === null ? 'null' : itemJson(store, item))
          length += item?.valueJson.length ?? 0
          if (length > maxPageLength) break
        }
        return `{"items":[${items.join(',')}]}`
      })
    },
  )
}

/** Returns the key in the request's path. Throws Refusal if it is invalid. */
function keyOf({ params }: { readonly params: { readonly '*': string } }): string {
  const key = params['*']
  const problem = keyProblem(key)
  if (problem !== null) throw new Refusal('invalid-parameter', `The key in the path ${problem}.`)
  return key
}

/**
 * JSON text of the answer's `warning` field, for a body that looks like JSON but was not sent as JSON. Such a body
 * stays a string, because programs rely on reading the string back.
 */
const stringWarning =
  ',"warning":"The value is stored as a string. To store JSON, send the header content-type: application/json."'

/** Proposes a store command, and resolves once it is applied. Rejects a payload above MAX_COMMAND_BYTES. */
async function write(context: ApiContext, request: FastifyRequest, payload: Buffer): Promise<AppliedCommand> {
  const { maxCommandBytes } = context
  if (payload.length > maxCommandBytes) {
    const detail = `Key and value take ${payload.length} bytes, and MAX_COMMAND_BYTES is ${maxCommandBytes}: store less under one key.`
    throw new Refusal('command-too-large', detail)
  }
  return await writeStore(context, request, payload)
}

/**
 * Sends the answer to a write of keys. `written` is the request's key or prefix. Throws Refusal if the store refused
 * the write.
 */
function answerResult(
  context: ApiContext,
  reply: FastifyReply,
  written: { readonly key: string } | { readonly prefix: string },
  applied: AppliedCommand,
  moreFields = '',
): void {
  const result = applied.result as StoreResult
  // Setting a key is the most frequent write, so its answer comes from a template, which copies no object.
  if ('createdIndex' in result && 'key' in written) {
    const { createdIndex, modifiedIndex } = result
    const body = `{"key":${JSON.stringify(written.key)},"createdIndex":${createdIndex},"modifiedIndex":${modifiedIndex}${moreFields}`
    answerWrite(
      reply,
      context,
      applied,
      200,
      body + (applied.duplicate ? ',"duplicate":true}' : '}'),
      etagOf(modifiedIndex),
    )
    return
  }
  if (result.ok) {
    const { ok: _, ...fields } = result
    const body = JSON.stringify({ ...written, ...fields, ...(applied.duplicate ? { duplicate: true } : {}) })
    answerWrite(reply, context, applied, 200, body)
    return
  }
  const name = JSON.stringify(Object.values(written)[0])
  if (result.code === 'too-many-matches') {
    const detail = `Nothing was deleted, because more than ${maxDeletedKeys} keys begin with ${name}: use longer prefixes.`
    throw nothingChanged(result.code, detail, applied)
  }
  if (result.code === 'store-full' || result.code === 'session-ended') throw refusalOf(result.code, applied)
  if (result.code !== 'condition-failed')
    throw applied.duplicate ? keyReused() : new Error(`The store answered a write with ${JSON.stringify(result)}`)
  const { modifiedIndex } = result
  if (modifiedIndex > 0) reply.header('etag', etagOf(modifiedIndex))
  const state = modifiedIndex === 0 ? 'does not exist' : `was modified at ${modifiedIndex}`
  const detail = `Nothing was changed, because the key ${name} ${state}: read it again, and repeat the write with its new version.`
  throw nothingChanged(result.code, detail, applied, { modifiedIndex })
}

/** Sets a key that has a lifetime, which needs a transaction. Returns the result in the form of a plain write. */
async function setWithLifetime(
  context: ApiContext,
  request: FastifyRequest,
  key: string,
  change: TransactionChange,
): Promise<AppliedCommand> {
  const modifiedIndex = conditionOf(request.headers)
  const conditions = modifiedIndex === null ? undefined : [{ op: 'key', key, modifiedIndex } as const]
  const { applied, result } = await transactOne(context, request, { conditions, changes: [change] })
  return {
    ...applied,
    result: ('code' in result ? { ok: false, ...result } : { ok: true, ...result[0] }) as StoreResult,
  }
}
