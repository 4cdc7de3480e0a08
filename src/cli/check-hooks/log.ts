// The log whose commands the application gets. The command at an index never changes, even if it is sent again or in
// another batch.

import type { CommandKind, Entry } from '../../server/raft/entry.ts'
import { encodeEntry } from '../../server/storage/log/record.ts'

export interface LoggedFields {
  readonly kind: CommandKind
  readonly payload: Uint8Array
  readonly key?: string
  readonly traceparent?: string
}

const term = 7
/** A new cluster begins at version 1. The version rises after this index, in the middle of the first batch. */
const lastOfFirstVersion = 2

export class SampleLog {
  /** Position of the application at the start of the run. */
  readonly start: number
  /** JSON texts that are used in turn. `{n}` is replaced by the number of the command. */
  readonly templates: readonly string[]
  readonly #version: number | null
  readonly #beganMs = Date.now()
  readonly #entries: Entry[] = []
  #count = 0
  #nextIndex: number

  /** `version` is that of the application, or null if it does not describe itself. */
  constructor(start: number, templates: readonly string[], version: number | null = null) {
    this.#version = version
    this.start = start
    this.#nextIndex = start + 1
    this.templates = templates
  }

  /** Index of the last command, or `start` while there is none. */
  get lastIndex(): number {
    return this.#entries.at(-1)?.index ?? this.start
  }

  /** The application version in force at an index. Null: the application gets no versions. */
  versionAt(index: number): number | null {
    return this.#version !== null && index <= lastOfFirstVersion ? 1 : this.#version
  }

  /** Appends commands of the application. */
  append(count: number): Entry[] {
    return Array.from({ length: count }, () => this.appendOne(this.#nextCommand()))
  }

  appendOne(fields: LoggedFields): Entry {
    const entry = this.#entry(this.#nextIndex++, fields)
    this.#count++
    this.#entries.push(entry)
    return entry
  }

  /** A command that is not in the log, and whose index is far beyond its end. */
  afterGap(): Entry {
    return this.#entry(this.#nextIndex + 1_000_000, this.#nextCommand())
  }

  #entry(index: number, fields: LoggedFields): Entry {
    const entry = encodeEntry({
      index: index % 2 ** 48,
      term,
      timestampMs: this.#beganMs + this.#count,
      clusterTimeMs: this.#count,
      origin: 0,
      sequence: 0,
      kind: fields.kind,
      payload: fields.payload,
      key: fields.key ?? null,
      traceparent: fields.traceparent ?? null,
    })
    // The contract allows larger indexes than a record holds.
    return Object.assign(entry, { index })
  }

  /** Appends the next command with an idempotency key and a trace context. */
  appendAttributed(key: string, traceparent: string): Entry {
    return this.appendOne({ ...this.#nextCommand(), key, traceparent })
  }

  /** Leaves indexes out. In a real log, entries that are not commands have them. */
  leaveOut(count: number): void {
    this.#nextIndex += count
  }

  continueAt(index: number): void {
    this.#nextIndex = index
  }

  /** Removes the last command, as if the cluster had skipped it. */
  withdrawLast(): void {
    this.#entries.pop()
  }

  /** The index of the command that was delivered before this one. */
  before(entry: Entry): number {
    const at = this.#entries.indexOf(entry)
    if (at < 0) throw new Error(`Command ${entry.index} is not in the log`)
    return this.#entries[at - 1]?.index ?? this.start
  }

  after(index: number): Entry[] {
    return this.#entries.filter((entry) => entry.index > index)
  }

  #nextCommand(): LoggedFields {
    return this.numbered(this.templates[this.#count % this.templates.length] ?? 'null')
  }

  /** Gives a template the number of the next command. */
  numbered(template: string): LoggedFields {
    return { kind: 'json', payload: Buffer.from(template.replaceAll('{n}', String(this.#count + 1))) }
  }
}
