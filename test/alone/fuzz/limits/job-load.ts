// The test's own count of the meta and the open waits of one job. It shares no code with the checks of the store.
//
// The manual does not say to the byte what an open wait or an escaped name costs. So the bytes have two bounds: the
// store must refuse a result whose `leastBytes` pass the limit, and accept one whose `mostBytes` stay within it. They
// are equal for a job without waits and short messages, whose names need no escapes.

import { maxStepNameLength, prefixes } from '../../../../src/common/workflow.ts'
import type { Job } from '../../../../src/server/store/jobs/job.ts'
import { entryOverheadBytes } from '../../../../src/server/store/jobs/meta-entries.ts'

export interface Wait {
  readonly kind: string
  readonly name: string
  readonly for?: string
  readonly messages?: readonly string[] | undefined
}

/** A change of a transaction, as the API takes it. */
export interface Change {
  readonly meta?: Readonly<Record<string, unknown>>
  readonly deleteMeta?: readonly string[]
  readonly waits?: readonly Wait[]
  readonly [field: string]: unknown
}

const metaOverheadBytes = 256
/** More than the store keeps for a wait, or for the record that it leaves, apart from their names. */
const waitOverheadBytes = 512
/** The end of a job may replace a short message with a mark of up to this size. */
const markedMessageBytes = 64
const longestEscapedNameBytes = 6 * maxStepNameLength

export class JobLoad {
  entries = new Map<string, string>()
  waits = new Map<string, Wait>()
  #memoryBytes = metaOverheadBytes
  #storedBytes = 0
  #mostBytes = metaOverheadBytes

  static of({ details: { meta, waits } }: Job): JobLoad {
    const load = new JobLoad()
    for (const [name, json] of meta?.entries ?? []) load.#set(name, json)
    for (const { kind, name, anyOf } of waits?.open ?? []) load.#open({ kind, name, messages: anyOf?.split('\n') })
    return load
  }

  get leastBytes(): number {
    return Math.max(this.#memoryBytes, this.#storedBytes)
  }

  get mostBytes(): number {
    return this.#mostBytes
  }

  /** Each open wait may leave an entry. */
  get mostEntries(): number {
    return this.entries.size + this.waits.size
  }

  copy(): JobLoad {
    const load = new JobLoad()
    load.entries = new Map(this.entries)
    load.waits = new Map(this.waits)
    load.#memoryBytes = this.#memoryBytes
    load.#storedBytes = this.#storedBytes
    load.#mostBytes = this.#mostBytes
    return load
  }

  /** Follows an update without data, a message, a finish, or an add with `replace`. */
  apply(change: Change, nowMs: number): this {
    if ('sendMessage' in change) {
      const name = prefixes.message + change.name
      if (!this.entries.has(name)) this.#set(name, JSON.stringify({ sentMs: nowMs, value: change.value }))
      return this
    }
    if (change.replace) {
      const isReceived = (name: string) => name.startsWith(prefixes.message) || name.startsWith('awaits:')
      for (const name of this.entries.keys()) if (!isReceived(name)) this.#set(name, null)
    }
    for (const name of change.deleteMeta ?? []) this.#set(name, null)
    for (const [name, value] of Object.entries(change.meta ?? {})) this.#set(name, JSON.stringify(value))
    if (change.waits === undefined) return this
    // A sleep that has its record is over.
    for (const wait of this.waits.values())
      if (wait.kind === 'sleep' && this.entries.has(prefixes.success + wait.name)) this.#close(wait)
    for (const wait of change.waits) this.#open(wait)
    return this
  }

  #set(name: string, json: string | null): void {
    const before = this.entries.get(name)
    if (before !== undefined) this.#countEntry(name, before, -1)
    if (json === null) this.entries.delete(name)
    else {
      this.entries.set(name, json)
      this.#countEntry(name, json, 1)
    }
  }

  #open(wait: Wait): void {
    if (this.waits.has(keyOf(wait))) return
    this.waits.set(keyOf(wait), wait)
    this.#countWait(wait, 1)
  }

  #close(wait: Wait): void {
    this.waits.delete(keyOf(wait))
    this.#countWait(wait, -1)
  }

  #countEntry(name: string, json: string, sign: number): void {
    const escaped = escapedOf(name)
    const restBytes = entryOverheadBytes + memoryOf(json)
    this.#memoryBytes += sign * (restBytes + memoryOf(name))
    const markBytes = name.startsWith(prefixes.message) ? Math.max(markedMessageBytes - json.length, 0) : 0
    this.#mostBytes += sign * (restBytes + memoryOf(escaped) + markBytes)
    this.#storedBytes += sign * (Buffer.byteLength(escaped) + Buffer.byteLength(json))
  }

  #countWait({ name, messages }: Wait, sign: number): void {
    const texts = escapedOf([name, ...(messages ?? [])].join('\n'))
    const winnerBytes = messages === undefined ? 0 : 2 * longestEscapedNameBytes
    this.#mostBytes += sign * (waitOverheadBytes + memoryOf(texts) + memoryOf(escapedOf(name)) + winnerBytes)
    this.#storedBytes += sign * Buffer.byteLength(texts)
  }
}

function keyOf({ kind, name, messages }: Wait): string {
  return `${messages === undefined ? kind : 'any'} ${name}`
}

function escapedOf(text: string): string {
  return JSON.stringify(text).slice(1, -1)
}

/** The engine takes two bytes for each character of a text that is not ASCII. */
function memoryOf(text: string): number {
  const utf8Bytes = Buffer.byteLength(text)
  return utf8Bytes === text.length ? utf8Bytes : Math.max(utf8Bytes, 2 * text.length)
}
