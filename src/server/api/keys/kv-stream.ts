// Keys as server-sent events: the current items first, then every change.
//
// The store can change while the current items are sent in portions. Each portion begins with the changes of keys that
// were sent before. The other keys are read only when their portion is sent, so they include their changes. A client
// therefore never gets an older version of a key after a newer one.
//
// Watches of one prefix share their portions, and many of them take turns. They never hold back writes: a watch that
// falls too far behind gets `reset`.

import { type Static, Type } from 'typebox'
import type { Node } from '../../node/contract.ts'
import type { Change } from '../../store/changes.ts'
import type { StoredValue } from '../../store/key-values.ts'
import type { StoreView } from '../../store/store.ts'
import { eventText, heartbeatMs, type NextEvents, portionBytes } from '../http/event-stream.ts'
import { timeText } from '../http/fields.ts'
import { FanOut } from './fan-out.ts'
import { PrefixWaits } from './prefix-waits.ts'

export const KvItem = Type.Object(
  {
    key: Type.String({ examples: ['a/k'] }),
    value: Type.Unknown({ description: 'The JSON value' }),
    createdIndex: Type.Integer(),
    modifiedIndex: Type.Integer({ description: 'Version of the key: the index of its last modification' }),
    expiresAt: Type.Optional(
      Type.String({ description: 'With a TTL: about when the key expires. An outage delays this' }),
    ),
    session: Type.Optional(Type.Integer({ description: 'Number of the session with which the key expires' })),
  },
  { $id: 'KvItem' },
)
export type KvItem = Static<typeof KvItem>

const StoreIndex = Type.Object({
  index: Type.Integer({ description: 'The store has applied every entry through this index' }),
})

const KvDeleted = Type.Object({ key: Type.String(), modifiedIndex: Type.Integer() }, { $id: 'KvDeleted' })

export const KvEvents = Type.Object({
  /** The key existed when the watch began, or has been written since. */
  set: KvItem,
  /** The key was deleted. */
  deleted: KvDeleted,
  /** The time or the session of the key is over. */
  expired: KvDeleted,
  /** All current keys were sent. Changes follow. */
  synced: StoreIndex,
  /** The changes since the last event are no longer known. Forget all keys, because the current ones follow. */
  reset: StoreIndex,
})
export type KvEvents = Static<typeof KvEvents>

/** What a client has. */
interface Position {
  /** Index through which the client has all changes of the keys that were sent. */
  readonly through: number
  /** Last of the current items that was sent. Null: all of them were. */
  readonly sentKey: string | null
}

/** Events, and the position of a client after them. They stay valid when the store changes. */
interface Portion extends Position {
  readonly events: Buffer
}

/** Up to this many watches of one prefix get each change at once, also on a busy node. */
const maxUnpacedWatches = 32
/** Memory for shared portions, for each watch of a prefix after the first. */
const sharedBytesPerWatch = 8 * 1024
/** Memory of a portion besides its events. */
const portionOverheadBytes = 512

const watchesOf = new WeakMap<Node, { waits: PrefixWaits; fanOut: FanOut; feeds: Map<string, Feed> }>()

/** `lastId`: the client has all changes through this index; null: it has nothing. */
export function openKeys(node: Node, prefix: string, lastId: number | null): NextEvents {
  const watches = watchesOf.get(node) ?? { waits: new PrefixWaits(node), fanOut: new FanOut(), feeds: new Map() }
  watchesOf.set(node, watches)
  let position: Position = { through: lastId ?? node.store.appliedIndex, sentKey: lastId === null ? '' : null }
  // Decided now, because the log may reach this id while the watch waits for its turn.
  if (position.through > node.store.appliedIndex) position = { through: -1, sentKey: null }
  let feed: Feed | undefined
  let isBehind = true
  const isCurrent = ({ sentKey, through } = position) => sentKey === null && through === node.store.appliedIndex

  function nextEvents(feed: Feed) {
    const parts: Buffer[] = []
    let end = position
    for (let length = 0; length < portionBytes && !isCurrent(end);) {
      const { events, through, sentKey } = feed.after(node.store, end)
      parts.push(events)
      length += events.length
      end = { through, sentKey }
    }
    return { body: parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts), end }
  }

  return async (signal, budgeted) => {
    const deadlineMs = performance.now() + heartbeatMs
    for (let leftMs = heartbeatMs; leftMs > 0 && !signal.aborted; leftMs = Math.ceil(deadlineMs - performance.now())) {
      feed ??= joinFeed(watches.feeds, prefix, signal)
      if (isCurrent()) position = { through: await watches.waits.wait(prefix, leftMs, signal), sentKey: null }
      if (isCurrent()) continue
      if (feed.watches > maxUnpacedWatches) await watches.fanOut.turn(prefix, isBehind)
      if (signal.aborted) break
      const joined = feed
      const { body, end } = await budgeted(() => nextEvents(joined))
      position = end
      isBehind = !isCurrent()
      if (body.length > 0) return body
    }
    // Every entry advances the id. Otherwise a client might resume from an index whose changes are no longer known.
    return `:\nid: ${position.through}\n\n`
  }
}

function joinFeed(feeds: Map<string, Feed>, prefix: string, left: AbortSignal): Feed {
  const feed = feeds.getOrInsertComputed(prefix, () => new Feed(prefix))
  feed.watches++
  left.addEventListener('abort', () => {
    if (--feed.watches === 0) feeds.delete(prefix)
    feed.trim()
  })
  return feed
}

/** The latest portions of one prefix, by the position at which they begin. */
class Feed {
  watches = 0
  readonly #prefix: string
  readonly #portions = new Map<number | string, Portion>()
  #sizeBytes = 0

  constructor(prefix: string) {
    this.#prefix = prefix
  }

  after(store: StoreView, from: Position): Portion {
    const name = from.sentKey === null ? from.through : `${from.through} ${from.sentKey}`
    const shared = this.#portions.get(name)
    if (shared !== undefined) return shared
    const changes = from.through > store.appliedIndex ? null : store.changesAfter(from.through)
    // A reset is not shared: a later client would get items that are older than its request.
    if (changes === null) {
      const through = store.appliedIndex
      return { events: Buffer.from(eventText('reset', `{"index":${through}}`)), through, sentKey: '' }
    }
    const portion = portionOf(store, this.#prefix, from, changes)
    this.#portions.set(name, portion)
    this.#sizeBytes += portion.events.length + portionOverheadBytes
    this.trim()
    return portion
  }

  trim(): void {
    for (const [name, { events }] of this.#portions) {
      if (this.#sizeBytes <= (this.watches - 1) * sharedBytesPerWatch) return
      this.#portions.delete(name)
      this.#sizeBytes -= events.length + portionOverheadBytes
    }
  }
}

function portionOf(store: StoreView, prefix: string, from: Position, changes: readonly Change[]): Portion {
  let { sentKey } = from
  let text = ''
  let last: Change | undefined
  const upTo = (through: number) => ({ events: Buffer.from(text), through, sentKey })
  // A client resumes after the last id. So only the last change of an entry has an id, and no change has one before all
  // items were sent.
  for (const change of changes) {
    if (!change.key.startsWith(prefix) || (sentKey !== null && change.key > sentKey)) continue
    if (last !== undefined) {
      const endsEntry = change.index > last.index
      text += changeText(store, last, endsEntry && sentKey === null)
      if (endsEntry && text.length >= portionBytes) return upTo(last.index)
    }
    last = change
  }
  if (last !== undefined) text += changeText(store, last, sentKey === null)
  const { appliedIndex } = store
  if (sentKey === null) return upTo(appliedIndex)
  for (const item of store.list(prefix, sentKey)) {
    if (text.length >= portionBytes) return upTo(appliedIndex)
    text += eventText('set', itemOnOneLine(store, item))
    sentKey = item.key
  }
  sentKey = null
  text += eventText('synced', `{"index":${appliedIndex}}`, appliedIndex)
  return upTo(appliedIndex)
}

function changeText(store: StoreView, { index, key, item, isExpired }: Change, hasId: boolean): string {
  const id = hasId ? index : null
  if (item !== null) return eventText('set', itemOnOneLine(store, item), id)
  return eventText(isExpired ? 'expired' : 'deleted', `{"key":${JSON.stringify(key)},"modifiedIndex":${index}}`, id)
}

export function itemJson({ now, sessions }: StoreView, item: StoredValue): string {
  const { key, valueJson, createdIndex, modifiedIndex, lifetime } = item
  let text = `{"key":${JSON.stringify(key)},"value":${valueJson},"createdIndex":${createdIndex},"modifiedIndex":${modifiedIndex}`
  if (lifetime === undefined) return `${text}}`
  if (lifetime.expiresMs !== null)
    text += `,"expiresAt":"${timeText(now.timestampMs + lifetime.expiresMs - now.clusterTimeMs)}"`
  const session = lifetime.session === null ? undefined : sessions.get(lifetime.session)
  return session === undefined ? `${text}}` : `${text},"session":${session.number}}`
}

/** JSON has line breaks only between tokens, where a space means the same. */
function itemOnOneLine(store: StoreView, item: StoredValue): string {
  return itemJson(store, item).replace(/[\r\n]/g, ' ')
}
