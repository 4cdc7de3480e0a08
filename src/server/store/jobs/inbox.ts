// The messages in the meta of one job: which came first, and which no wait has received. A value may be large, so a
// record is never parsed. It has one of three forms:
//
//   {"sentMs":1,"value":990}                 as it was sent
//   {"sentMs":1,"wasRead":true,"value":990}  received by a wait, whose record was deleted when the job started over
//   {"sentMs":1,"movedToOnUnread":true}      an `onUnread` job has the value, so no wait may receive it any more

import { prefixes, type Records } from '../../../common/workflow.ts'
import { fieldsOf, parseJson } from '../../json/json.ts'
import { type Meta, patched } from './meta.ts'

export interface KeptMessage {
  readonly name: string
  readonly sentMs: number
  /** The end of the message's record, such as `"value":990}`. */
  readonly rest: string
}

const noMessages: readonly KeptMessage[] = []

/** Returns the record in which a job's meta stores a new message. */
export function messageJson(valueJson: string, sentMs: number): string {
  return `{"sentMs":${sentMs},"value":${valueJson}}`
}

/** Returns when the message with this name was sent, or undefined if the job has no such message. */
export function sentMsOf(meta: Meta | null, name: string): number | undefined {
  const json = meta?.entries.get(prefixes.message + name)
  return json === undefined ? undefined : Number(/^\{"sentMs":(\d{1,15}),/.exec(json)?.[1] ?? 0)
}

/** Whether the job has a message with this name whose value has not moved to an `onUnread` job. */
export function canReceive(meta: Meta | null, name: string): boolean {
  return meta?.entries.has(prefixes.message + name) === true && !hasMoved(meta, name)
}

/** Whether the value of this message has moved to a job that `onUnread` added. */
export function hasMoved(meta: Meta | null, name: string): boolean {
  return /^\{"sentMs":\d+,"movedToOnUnread":true\}$/.test(meta?.entries.get(prefixes.message + name) ?? '')
}

export type MessageOrder = (a: string, b: string) => number

/** Compares the names of two messages by their places in the log. The meta has them in that order. */
export function logOrderOf(meta: Meta | null): MessageOrder {
  let places: ReadonlyMap<string, number> | undefined
  function placeOf(name: string): number {
    places ??= new Map(ofKind(meta, 'message').map(([each], at) => [each, at]))
    return places.get(name) ?? 0
  }
  return (a, b) => (sentMsOf(meta, a) ?? 0) - (sentMsOf(meta, b) ?? 0) || placeOf(a) - placeOf(b)
}

/**
 * Returns the messages that no wait has received, except those that have moved to an `onUnread` job. Ended waits are
 * numbered, and those from `unreadFrom` on are ignored, because no handler has acted on them. See unseen.ts.
 */
export function unreceivedOf(meta: Meta | null, unreadFrom: number | undefined): readonly KeptMessage[] {
  return unmarkedOf(meta, false, unreadFrom)
}

/**
 * Returns the meta with `wasRead` on each message that a wait has received. Call it before the waits' records are
 * deleted.
 */
export function withReadMarks(meta: Meta | null, unreadFrom: number | undefined): Meta | null {
  return rewritten(meta, unmarkedOf(meta, true, unreadFrom), (rest) => `"wasRead":true,${rest}`)
}

/** Returns the meta without these messages' values. Each record says instead that an `onUnread` job has its value. */
export function withMoved(meta: Meta | null, messages: readonly KeptMessage[]): Meta | null {
  return rewritten(meta, messages, () => '"movedToOnUnread":true}')
}

/** Returns the meta's records of one kind, such as messages. The names lack the prefix of that kind. */
export function ofKind(meta: Meta | null, kind: keyof Records): readonly (readonly [name: string, json: string])[] {
  const prefix = prefixes[kind]
  const found: (readonly [string, string])[] = []
  for (const [name, json] of meta?.entries ?? [])
    if (name.startsWith(prefix)) found.push([name.slice(prefix.length), json])
  return found
}

/** Returns the meta with these messages' records rewritten. `restOf` returns the new text that follows `sentMs`. */
function rewritten(meta: Meta | null, messages: readonly KeptMessage[], restOf: (rest: string) => string): Meta | null {
  return patched(
    meta,
    messages.map(({ name, sentMs, rest }) => [prefixes.message + name, `{"sentMs":${sentMs},${restOf(rest)}`]),
  )
}

/**
 * Returns the messages whose records have neither `wasRead` nor `movedToOnUnread`. `areReceived` chooses between the
 * messages that a wait has received and the others.
 */
function unmarkedOf(meta: Meta | null, areReceived: boolean, unreadFrom: number | undefined): readonly KeptMessage[] {
  if (meta === null || meta.messages === 0) return noMessages
  const endOf = (json: string) => fieldsOf<Records['anyEnd']>(parseJson(json))
  const counts = (json: string | undefined) =>
    json !== undefined && !(unreadFrom !== undefined && isFrom(endOf(json).n, unreadFrom))
  const winners = new Set(ofKind(meta, 'anyEnd').map(([, json]) => counts(json) && endOf(json).message))
  return ofKind(meta, 'message').flatMap(([name, json]) => {
    const head = /^\{"sentMs":(\d{1,15}),(?="value":)/.exec(json)
    const isReceived = winners.has(name) || counts(meta.entries.get(prefixes.waitEnd + name))
    return head === null || isReceived !== areReceived
      ? []
      : { name, sentMs: Number(head[1]), rest: json.slice(head[0].length) }
  })
}

/** Whether `n` is a number of at least `first`. Any client can write to the meta, so `n` may have any type. */
function isFrom(n: unknown, first: number): boolean {
  return typeof n === 'number' && n >= first
}
