// Counts the store's approximate memory. The count decides what `apply` refuses, so each cluster version's way of
// counting must never change. Bytes that only later versions count are tracked separately, so an upgrade needs no
// recount.
//
// Version 9 has added wide characters: the engine stores a text with two bytes per character as soon as one character
// needs that. Version 10 has added data that may outlast its job, such as a group's start times.

import { since } from '../../common/cluster-version.ts'
import { stringJson } from '../json/json.ts'

/**
 * The heap that the store takes is at most this multiple of its count. test/alone/store/long/heap.test.ts measures it.
 */
export const heapPerCountedByte = 1.5

export class Size {
  bytes = 0
  /** The part of `bytes` that counts only from `since.wideCharacters` on. */
  wideBytes = 0
  /** The part of `bytes` for data that may outlast its job. It counts only from `since.countedRemains` on. */
  remainsBytes = 0

  /** Adds the memory of a JSON text to the total, or subtracts it if `sign` is -1. Returns the bytes of the text. */
  countJson(json: string, sign: number, utf8Bytes = Buffer.byteLength(json)): number {
    return this.#count(memoryOf(json, utf8Bytes), utf8Bytes, sign)
  }

  /** Counts the memory of a key, id, group or error. Earlier cluster versions counted its characters instead. */
  countName(name: string, sign: number): number {
    return this.#count(memoryOf(name), name.length, sign)
  }

  /** Adds bytes that all cluster versions count alike, or subtracts them if `sign` is -1. Returns `bytes`. */
  countFixed(bytes: number, sign: number): number {
    return this.#count(bytes, bytes, sign)
  }

  /** Counts bytes that are part of the total only from `since.wideCharacters` on. */
  countNew(bytes: number, sign: number): number {
    return this.#count(bytes, 0, sign)
  }

  /**
   * Counts the bytes of data that may outlast its job, such as a group's start times. They are part of the total from
   * `since.countedRemains` on.
   */
  countRemains(bytes: number, sign: number): number {
    this.remainsBytes += sign * bytes
    return this.countFixed(bytes, sign)
  }

  /** Returns the total bytes as the given cluster version counts them. */
  total(version: number): number {
    if (version >= since.countedRemains) return this.bytes
    return this.bytes - this.remainsBytes - (version >= since.wideCharacters ? 0 : this.wideBytes)
  }

  /**
   * Adds or subtracts `bytes`, and returns them. Versions before `since.wideCharacters` count `earlierBytes` instead.
   */
  #count(bytes: number, earlierBytes: number, sign: number): number {
    this.bytes += sign * bytes
    this.wideBytes += sign * (bytes - earlierBytes)
    return bytes
  }
}

/** Returns the bytes that a text counts for: at least its size in memory, and at least its size as UTF-8. */
export function memoryOf(text: string, utf8Bytes = Buffer.byteLength(text)): number {
  return utf8Bytes === text.length ? utf8Bytes : Math.max(utf8Bytes, 2 * text.length)
}

/**
 * The UTF-8 lengths of long texts, by the immutable job or item that holds the text. Measuring a megabyte takes
 * milliseconds, and one entry may change thousands of jobs or keys. A field would cost memory for short texts too.
 */
const longTextBytes = new WeakMap<object, number>()
const longTextLength = 2048

/** Returns the UTF-8 length of the holder's text. It reads a long text only once. */
export function utf8BytesOf(holder: object, text: string): number {
  if (text.length <= longTextLength) return Buffer.byteLength(text)
  const bytes = longTextBytes.get(holder) ?? Buffer.byteLength(text)
  longTextBytes.set(holder, bytes)
  return bytes
}

/** Records the UTF-8 length of the holder's text, for a caller that knows it without reading the text. */
export function noteUtf8Bytes(holder: object, text: string, bytes: number): void {
  if (text.length > longTextLength) longTextBytes.set(holder, bytes)
}

/** Passes the UTF-8 length of a text on to its next holder. */
export function passUtf8Bytes(old: object, next: object, text: string): void {
  if (text.length > longTextLength) longTextBytes.set(next, utf8BytesOf(old, text))
}

/** Returns the bytes that JSON escapes add to a text in a snapshot. A control character takes six bytes there. */
export function escapeBytesOf(text: string): number {
  const json = stringJson(text)
  return json.length === text.length + 2 ? 0 : Math.max(memoryOf(json.slice(1, -1)) - memoryOf(text), 0)
}
