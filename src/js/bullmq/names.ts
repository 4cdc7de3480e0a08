// BullMQ names a queue `PREFIX:NAME`, and a job `PREFIX:NAME:ID`. This file turns those into names of the store.

import { createHash } from 'node:crypto'

/**
 * Most queues keep their name. One that the store would refuse gets a readable part and a hash. That form has no colon,
 * so it never equals a name that was kept.
 */
export function storeNameOf(qualifiedName: string): string {
  if (/^\w[\w.:-]{0,99}$/.test(qualifiedName)) return qualifiedName
  const readable = qualifiedName.replaceAll(':', '.').replace(/^\W|[^\w.-]/g, '_')
  return `${readable.slice(0, 79)}.${createHash('sha256').update(qualifiedName).digest('hex').slice(0, 20)}`
}

export function isStorableKey(key: string): boolean {
  return Buffer.byteLength(key) <= 1024 && !/\p{Surrogate}/u.test(key)
}

/** As JSON, texts that differ only in an unpaired surrogate stay different. */
export function hashOf(text: string): string {
  return createHash('sha256').update(JSON.stringify(text)).digest('hex')
}

/** Splits at the last colon: a job's key into queue and id, or a queue's name into prefix and name. */
export function splitLast(text: string): readonly [string, string] {
  const at = text.lastIndexOf(':')
  return [text.slice(0, Math.max(at, 0)), text.slice(at + 1)]
}

export function parseJobKey(key: string): { prefix: string; queueName: string; id: string } {
  const [qualifiedName, id] = splitLast(key)
  const [prefix, queueName] = splitLast(qualifiedName)
  return { prefix, queueName, id }
}
