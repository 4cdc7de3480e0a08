// Keys as server-sent events: the current items first, then every change.
//
// The store can change while the current items are sent in portions. Each portion begins with the changes of keys that
// were sent before. The other keys are read only when their portion is sent, so they include their changes. A client
// therefore never gets an older version of a key after a newer one.

import { type Static, Type } from 'typebox'
import type { Node } from '../node/contract.ts'
import type { KeyValue } from '../store/key-values.ts'
import type { StoreView } from '../store/store.ts'
import { eventText, heartbeatMs, portionBytes } from './event-stream.ts'
import { timeText } from './fields.ts'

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
  set: KvItem,
  deleted: KvDeleted,
  /** The time or the session of the key is over. */
  expired: KvDeleted,
  /** All current items were sent. */
  synced: StoreIndex,
  /** The changes since the last event are no longer known: all current items follow. */
  reset: StoreIndex,
})
export type KvEvents = Static<typeof KvEvents>

/**
 * Returns a function that gives the next portion of events. `lastId`: the client has all changes through this index;
 * null: it has nothing.
 */
export function openKeys(node: Node, prefix: string, lastId: number | null): (signal?: AbortSignal) => Promise<string> {
  /** Index through which the client has all changes of the keys that were sent. */
  let through = lastId ?? node.store.appliedIndex
  /** Last of the current items that was sent. Null: all of them were. */
  let sentKey = lastId === null ? '' : null

  function nextEvents(): string {
    const { store } = node
    const events: string[] = []
    let length = 0
    const add = (name: keyof KvEvents, data: string, id: number | null) => {
      events.push(eventText(name, data, id))
      length += data.length
    }
    const changes = through > store.appliedIndex ? null : store.changesAfter(through)
    if (changes === null) {
      through = store.appliedIndex
      sentKey = ''
      add('reset', `{"index":${through}}`, null)
    }
    const wanted = (changes ?? []).filter(({ key }) => key.startsWith(prefix) && (sentKey === null || key <= sentKey))
    for (const [at, { index, key, item, isExpired }] of wanted.entries()) {
      if (length >= portionBytes && index > through) return events.join('')
      through = index
      // A client resumes after the last id. So only the last change of an entry has an id, and no change has one before
      // all items were sent.
      const id = sentKey === null && wanted[at + 1]?.index !== index ? index : null
      if (item === null)
        add(isExpired ? 'expired' : 'deleted', `{"key":${JSON.stringify(key)},"modifiedIndex":${index}}`, id)
      else add('set', lineOf(store, item), id)
    }
    through = store.appliedIndex
    if (sentKey === null) return events.join('')
    for (const item of store.list(prefix, sentKey)) {
      if (length >= portionBytes) return events.join('')
      add('set', lineOf(store, item), null)
      sentKey = item.key
    }
    sentKey = null
    add('synced', `{"index":${through}}`, through)
    return events.join('')
  }

  return async (signal) => {
    const deadlineMs = performance.now() + heartbeatMs
    for (;;) {
      const events = nextEvents()
      if (events !== '') return events
      const leftMs = Math.ceil(deadlineMs - performance.now())
      // Every entry advances the id. Otherwise a client might resume from an index whose changes are no longer known.
      if (leftMs <= 0 || signal?.aborted) return `:\nid: ${through}\n\n`
      await node.waitCommitted(through, leftMs, signal)
    }
  }
}

export function itemJson({ now, sessions }: StoreView, item: KeyValue): string {
  const { key, valueJson, createdIndex, modifiedIndex, lifetime } = item
  let text = `{"key":${JSON.stringify(key)},"value":${valueJson},"createdIndex":${createdIndex},"modifiedIndex":${modifiedIndex}`
  if (lifetime === undefined) return `${text}}`
  if (lifetime.expiresMs !== null)
    text += `,"expiresAt":"${timeText(now.timestampMs + lifetime.expiresMs - now.clusterTimeMs)}"`
  const session = lifetime.session === null ? undefined : sessions.get(lifetime.session)
  return session === undefined ? `${text}}` : `${text},"session":${session.number}}`
}

/** JSON has line breaks only between tokens, where a space means the same. */
function lineOf(store: StoreView, item: KeyValue): string {
  return itemJson(store, item).replace(/[\r\n]/g, ' ')
}
