// The digest of an atomic machine's state. Unlike the hash in each result, it covers the order of keys, and trusts no
// kept sum. So it also finds a state that a read has changed.

import { maxDepth } from '../flaws.ts'
import { isLeafKind, isObject, isRecordKind, kindOf, type Props } from '../values.ts'
import { combine, hashOfLeaf, hashOfScalar, kindSeeds } from './mixing.ts'

export function orderedHashOf(value: unknown, depth = 0): number {
  if (!isObject(value)) return hashOfScalar(value)
  const kind = kindOf(value)
  if (kind === null || depth > maxDepth)
    throw new TypeError('Cannot compute the digest: the state was changed outside a command. Restart this instance.')
  let hash = kindSeeds[kind]
  if (isLeafKind(kind)) return combine(hash, hashOfLeaf(value as Date | Uint8Array))
  if (isRecordKind(kind)) {
    for (const key of Object.keys(value))
      hash = combine(combine(hash, hashOfScalar(key)), orderedHashOf((value as Props)[key], depth + 1))
  } else {
    for (const [key, item] of (value as Map<unknown, unknown>).entries())
      hash = combine(combine(hash, hashOfScalar(key)), orderedHashOf(item, depth + 1))
  }
  return hash
}
