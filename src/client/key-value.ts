// Keys of the sidecar's built-in store.

import type { KvDeletePrefixResponse, KvDeleteResponse, KvListResponse, KvSetResponse } from '../api/kv.ts'
import type { KvItem } from '../api/kv-stream.ts'
import type { KeyEvent } from './answers.ts'
import type { Caller, CallOptions } from './caller.ts'
import { SidecarError } from './error.ts'
import { idempotencyKey } from './proposals.ts'
import { call, jsonOf } from './request.ts'
import { type EventsOptions, watchEvents } from './watch.ts'

export interface ReadOptions extends CallOptions {
  /** Default: `linearizable`. A `local` read may miss writes that were committed elsewhere. */
  readonly consistency?: 'linearizable' | 'local'
}

export interface WriteOptions extends CallOptions {
  /** Writes only if the key's `modifiedIndex` is this one. */
  readonly ifMatch?: number
  /** Writes only if the key does not exist. */
  readonly ifNoneMatch?: '*'
  /** Like `key` of `propose`. Default: a new key. */
  readonly idempotencyKey?: string
}

export interface ListOptions extends ReadOptions {
  /** Only keys that begin with this. */
  readonly prefix?: string
  /** Only keys after this one. */
  readonly after?: string
  /** Items per request. Default: the sidecar's. */
  readonly pageSize?: number
}

export interface KeyValue {
  /** Null when the key does not exist. */
  get<Value = unknown>(key: string, options?: ReadOptions): Promise<(KvItem & { readonly value: Value }) | null>
  /** Rejects with ConditionFailedError when a condition was given and did not hold. */
  set(key: string, value: unknown, options?: WriteOptions): Promise<KvSetResponse>
  /** Rejects like `set`. */
  delete(key: string, options?: Omit<WriteOptions, 'ifNoneMatch'>): Promise<KvDeleteResponse>
  /**
   * Deletes all keys that begin with the prefix together. Rejects with `too-many-matches`, and deletes none, if there
   * are more than 10,000.
   */
  deletePrefix(prefix: string, options?: Omit<WriteOptions, 'ifMatch' | 'ifNoneMatch'>): Promise<KvDeletePrefixResponse>
  /** In the order of the keys. Each page is a separate read, and `timeoutMs` limits each of them. */
  list<Value = unknown>(options?: ListOptions): AsyncIterable<KvItem & { readonly value: Value }>
  /**
   * The current items of the keys that begin with the prefix, then `synced`, then every change. Continues after any
   * interruption. After a long one, `reset` may come: forget the items that you have, because all current items follow,
   * and deleted ones are not reported.
   */
  watch(prefix: string, options?: EventsOptions): AsyncIterable<KeyEvent>
}

const read = { ...call, consistency: '?consistency' } as const
const write = { ...call, ifMatch: 'if-match', idempotencyKey: 'idempotency-key' } as const

const keyEvents = ['set', 'deleted', 'expired', 'synced', 'reset'] as const

export function createKeyValue(caller: Caller): KeyValue {
  return {
    async get(key, options) {
      try {
        return await caller.call('kv.get', `GET ${pathOf(key)}`, options, read)
      } catch (error) {
        if (error instanceof SidecarError && error.code === 'key-not-found') return null
        throw error
      }
    },
    async set(key, value, options) {
      const places = { ...write, ifNoneMatch: 'if-none-match' } as const
      return await caller.call('kv.set', `PUT ${pathOf(key)}`, keyed(options), places, jsonOf(caller.json, value))
    },
    async delete(key, options) {
      return await caller.call('kv.delete', `DELETE ${pathOf(key)}`, keyed(options), write)
    },
    async deletePrefix(prefix, options) {
      const places = { ...call, idempotencyKey: 'idempotency-key', prefix: '?prefix' } as const
      return await caller.call('kv.deletePrefix', 'DELETE /v1/kv', { ...keyed(options), prefix }, places)
    },
    list: (options) => list(caller, options),
    watch: (prefix, options) =>
      watchEvents(caller, 'kv.watch', '/v1/kv', { ...options, prefix }, { signal: '', prefix: '?prefix' }, keyEvents),
  }
}

async function* list<Value>(
  caller: Caller,
  options?: ListOptions,
): AsyncGenerator<KvItem & { readonly value: Value }, void, undefined> {
  const places = { ...read, prefix: '?prefix', after: '?after', pageSize: '?limit' } as const
  let after: string | null | undefined = options?.after
  do {
    const page: KvListResponse = await caller.call('kv.list', 'GET /v1/kv', { ...options, after }, places)
    yield* page.items as readonly (KvItem & { readonly value: Value })[]
    after = page.next
  } while (after !== null)
}

function pathOf(key: string): string {
  return `/v1/kv/${encodeURIComponent(key)}`
}

/** All attempts of a write have the same idempotency key. */
function keyed<Options extends CallOptions & { readonly idempotencyKey?: string }>(options?: Options): Options {
  return { ...options, idempotencyKey: idempotencyKey(options?.idempotencyKey) } as Options
}
