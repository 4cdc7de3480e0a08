// The arithmetic of the state's hash, on 32-bit integers. Instances with different releases of this library and of
// Node.js compare these hashes, so nothing here may ever change. They reveal mistakes, and resist no attacker.

import type { Kind } from '../values.ts'

export const kindSeeds: Readonly<Record<Kind, number>> = {
  Object: 1,
  bare: 2,
  Array: 3,
  Map: 4,
  Set: 5,
  Date: 6,
  Buffer: 7,
  Uint8Array: 8,
}
const seeds = { text: 9, integer: 10, fraction: 11, word: 12 } as const

const bits = new DataView(new ArrayBuffer(8))

/** A change of one argument alone always changes the result. */
export function combine(first: number, second: number): number {
  return scramble((scramble(first ^ 0x5bd1e995) + second) | 0)
}

/** The finaliser of MurmurHash3. */
function scramble(value: number): number {
  const once = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35)
  return twice ^ (twice >>> 16)
}

/** For any value that is not an object. */
export function hashOfScalar(value: unknown): number {
  if (typeof value === 'string') return hashOfText(seeds.text, value)
  // The bits of NaN differ between processors.
  if (typeof value !== 'number' || Number.isNaN(value)) return hashOfText(seeds.word, String(value))
  if (Object.is(value | 0, value)) return combine(seeds.integer, value)
  bits.setFloat64(0, value)
  return combine(combine(seeds.fraction, bits.getInt32(0)), bits.getInt32(4))
}

export function hashOfLeaf(leaf: Date | Uint8Array): number {
  if (!ArrayBuffer.isView(leaf)) return hashOfScalar(leaf.getTime())
  let hash = scramble(leaf.length)
  for (let at = 0; at < leaf.length; at++) hash = step(hash, leaf[at] as number)
  return hash
}

function hashOfText(seed: number, text: string): number {
  let hash = scramble(seed + 16 * text.length)
  for (let at = 0; at < text.length; at++) hash = step(hash, text.charCodeAt(at))
  return scramble(hash)
}

function step(hash: number, unit: number): number {
  return Math.imul(((hash << 5) | (hash >>> 27)) ^ unit, 0x9e3779b1)
}

/** It is odd, so its powers repeat within 2 ** 32 steps. That makes a negative exponent the inverse. */
export const placeFactor = 0x27d4eb2d

/** The weight of an array's item at this index. */
export function weightAt(index: number): number {
  let weight = 1
  let square = placeFactor
  for (let rest = index >>> 0; rest > 0; rest >>>= 1) {
    if (rest % 2 === 1) weight = Math.imul(weight, square)
    square = Math.imul(square, square)
  }
  return weight
}
