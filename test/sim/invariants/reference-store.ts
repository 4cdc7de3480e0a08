// The expected content of the built-in store at each index: a second, naive implementation. It keeps the lines of a
// snapshot, and compares them by a digest that does not depend on their order.
//
// A production store, the witness, applies the same log without any restart or snapshot. The model checks it after each
// entry. The rows of sessions, locks, schedules and queues on every node must equal those of the witness.

import { crc32 } from 'node:zlib'
import { floorVersion, since } from '../../../src/common/cluster-version.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import type { ApplicationCommand } from '../../../src/server/store/application.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Transaction } from '../../../src/server/store/commands/transaction.ts'
import { jobVersion } from '../../../src/server/store/jobs/job.ts'
import { copyRows, encodeRows } from '../../../src/server/store/snapshot-rows.ts'
import { Store, type StoreResult } from '../../../src/server/store/store.ts'
import { Tables } from '../../../src/server/store/tables.ts'
import type { Findings } from '../model/findings.ts'
import { Model } from '../model/model.ts'
import { ModelNumberedKeys, meantBy, numberedDigestOf } from '../model/numbered-keys.ts'
import { checkingTransitions } from './transitions.ts'

/** An idempotency key and the first command that used it. */
export interface KeyedEntry {
  readonly key: string
  readonly entry: Entry
}

interface Keyed extends KeyedEntry {
  readonly line: string
  /** A long result takes the room of this many further keys. */
  readonly surplus: number
}

interface Fields {
  readonly op: string
  readonly key: string
  readonly prefix: string
  readonly ifModifiedIndex?: number | null
  readonly index: number
  readonly heldAt: number
  readonly reason: string
  readonly maxKeys: number
  readonly version: number
}

const dayMs = 24 * 60 * 60 * 1000
const minuteMs = 60 * 1000

/** Identifies a command. The simulated nodes use the same digest. */
export function digestOf(kind: string, payload: Uint8Array): string {
  return `${kind[0]}${crc32(payload).toString(36)}.${payload.length}`
}

export class ReferenceStore {
  readonly model: Model
  readonly #findings: Findings
  readonly #numberedKeys: ModelNumberedKeys
  readonly #witnessTables = new Tables(0)
  readonly #witness = new Store(digestOf, this.#witnessTables)
  /** Entries with a live key by index, in the order of the log. */
  readonly #keys = new Map<number, Keyed>()
  readonly #newest = new Map<string, Keyed>()
  readonly #skipped = new Map<number, string>()
  readonly #held = new Map<number, { readonly at: number; readonly line: string }>()
  /** Digest of the lines of idempotency keys. It is updated incrementally, because most lines are of this kind. */
  #keysDigest = 0
  /** Sum over the live keys. */
  #surplus = 0
  #maxKeys = 250_000
  /** Whether any key has expired, by its age or by the limit. */
  hasExpired = false

  constructor(findings: Findings) {
    this.#findings = {
      violated: (invariant, message) => findings.violated(invariant, `entry ${this.model.now.index}: ${message}`),
      reached: (situation) => findings.reached(situation),
      excuse: (name) => findings.excuse?.(name),
    }
    this.model = new Model(this.#findings, this.#witness, jobVersion)
    this.#numberedKeys = new ModelNumberedKeys(this.#findings)
  }

  find(key: string): KeyedEntry | null {
    return this.#newest.get(key) ?? null
  }

  /** Returns the result of the store, or null when the entry is not a store command. */
  apply(entry: Entry): Record<string, unknown> | null {
    const { index, kind, key, origin, timestampMs, clusterTimeMs, payload } = entry
    const { model } = this
    model.begin(index, clusterTimeMs, timestampMs)
    const found = checkingTransitions(this.#witnessTables.queues, this.#findings, () => this.#witness.apply(entry))
    const result = kind === 'store' ? this.#execute(entry, found) : null
    if (origin === 0 && key?.startsWith('schedule/')) {
      const [, name = '', due, through] = key.split('/')
      model.schedules.due({ name, dueMs: Number(due), throughMs: Number(through) }, Buffer.from(payload).toString())
    } else if (key !== null) this.#remember(key, entry, result === null ? '' : JSON.stringify(result))
    this.#expire()
    model.compare()
    return result
  }

  #remember(key: string, entry: Entry, resultJson: string): void {
    const { index, kind, term, timestampMs, clusterTimeMs, payload } = entry
    const isNumbered = this.model.version >= since.numberedKeys && key.startsWith('~')
    const isByMeaning = this.model.version >= since.comparedMeanings
    const numbered = () => (isByMeaning ? numberedDigestOf(entry) : kind)
    const digest = isNumbered ? numbered() : digestOf(kind, isByMeaning ? meantBy(entry) : payload)
    const fields = [key, index, term, timestampMs, clusterTimeMs, digest]
    const line = `k ${JSON.stringify(fields)}\t${resultJson}`
    if (isNumbered) {
      this.#numberedKeys.add(key, line, resultJson, clusterTimeMs)
      return
    }
    const keyed = { key, entry, line, surplus: Math.floor(resultJson.length / 256) }
    this.#surplus += keyed.surplus
    this.#keys.set(index, keyed)
    this.#newest.set(key, keyed)
    this.#keysDigest += crc32(line)
  }

  get digest(): number {
    return this.#keysDigest + this.#fewLines().reduce((sum, line) => sum + crc32(line), 0)
  }

  get lines(): readonly string[] {
    return [...this.#fewLines(), ...[...this.#keys.values()].map(({ line }) => line)]
  }

  #fewLines(): string[] {
    const { now, version, maxBytes, values, isDiskFull, runsCountFromMs: resumedMs } = this.model
    const newer = { timestampMs: now.timestampMs, maxBytes, jobSequence: this.#witness.queues.sequence }
    const head = {
      clusterTimeMs: now.clusterTimeMs,
      maxKeys: this.#maxKeys,
      version,
      ...(version < since.tables ? {} : newer),
      ...(isDiskFull || resumedMs > 0 ? { isDiskFull, resumedMs } : {}),
    }
    const rows = version < since.tables ? [] : [...encodeRows(copyRows(this.#witnessTables), version)]
    return [
      `raft-sidecar-store 1 ${JSON.stringify(head)}`,
      ...[...this.#skipped].map(([index, reason]) => `s ${JSON.stringify([index, reason])}`),
      ...[...this.#held.values()].map(({ line }) => line),
      ...this.#numberedKeys.lines,
      ...rows.flatMap((row) => (row.startsWith('v ') ? [] : [row.slice(0, -1)])),
      ...this.model.application.lines,
      ...values.lines,
    ]
  }

  #expire(): void {
    const isExpired = (usedMs: number, count: number) =>
      this.model.now.clusterTimeMs - usedMs >= (count > this.#maxKeys ? minuteMs : dayMs)
    this.#numberedKeys.expire(isExpired)
    const { isFair } = this.model
    if (isFair) this.#forgetLongResults()
    for (const [index, keyed] of this.#keys) {
      if (!isExpired(keyed.entry.clusterTimeMs, this.#keys.size + (isFair ? 0 : this.#surplus))) return
      this.#surplus -= keyed.surplus
      this.hasExpired = true
      this.#keys.delete(index)
      this.#keysDigest -= crc32(keyed.line)
      if (this.#newest.get(keyed.key) === keyed) this.#newest.delete(keyed.key)
    }
  }

  /** Long results have a limit of their own. Above it, the oldest ones go and their keys stay. */
  #forgetLongResults(): void {
    for (const [index, keyed] of this.#keys) {
      if (this.#surplus <= this.#maxKeys || this.model.now.clusterTimeMs - keyed.entry.clusterTimeMs < minuteMs) return
      if (keyed.surplus === 0) continue
      const short = { ...keyed, line: `${keyed.line.split('\t')[0]}\t{"forgotten":true}`, surplus: 0 }
      this.#keys.set(index, short)
      this.#keysDigest += crc32(short.line) - crc32(keyed.line)
      this.#surplus -= keyed.surplus
      if (this.#newest.get(keyed.key) === keyed) this.#newest.set(keyed.key, short)
      this.#findings.reached('long result forgotten')
    }
  }

  #execute({ index: at, term, clusterTimeMs, payload }: Entry, found: StoreResult | null): Record<string, unknown> {
    const [head = '', ...value] = Buffer.from(payload).toString().split('\n')
    const { op, key, prefix, ifModifiedIndex, index, heldAt, reason, maxKeys, version } = JSON.parse(head) as Fields
    const { model } = this
    const { values } = model
    if (typeof ifModifiedIndex === 'number' && ifModifiedIndex !== values.versionOf(key))
      return { ok: false, code: 'condition-failed', modifiedIndex: values.versionOf(key) }
    switch (op) {
      case 'set':
        if (!model.hasRoom(values.growthOf(key, value.join(' ')))) return { ok: false, code: 'store-full' }
        return { ok: true, ...values.set(key, value.join(' ')) }
      case 'delete':
        return { ok: true, existed: values.delete(key) }
      case 'delete-prefix':
        return { ok: true, deleted: values.deleteAll(prefix) }
      case 'hold':
        if (this.#skipped.has(index)) return { ok: false, code: 'not-held' }
        this.#held.set(index, { at, line: `h ${JSON.stringify([index, at, term, clusterTimeMs])}` })
        return { ok: true }
      case 'release':
        return this.#held.delete(index) ? { ok: true } : { ok: false, code: 'not-held' }
      case 'skip':
        if (this.#held.get(index)?.at !== heldAt) return { ok: false, code: 'not-held' }
        this.#held.delete(index)
        this.#skipped.set(index, reason)
        return { ok: true, skippedIndex: index }
      case 'limit':
        this.#maxKeys = maxKeys
        return { ok: true }
      case 'compare':
        return { ok: true, comparedIndex: at }
      case 'version':
        if (model.version > 0 && model.version < floorVersion && version >= floorVersion)
          this.#findings.reached('old store raised to the floor')
        if (version > model.version) model.rises.push({ version, index: at })
        model.version = Math.max(model.version, version)
        return { ok: true }
      case 'erase':
        values.sweep()
        for (const skipped of this.#skipped.keys()) this.#skipped.set(skipped, 'The reason was erased')
        model.application.erase()
        return { ok: true }
      case 'roster':
      case 'listeners':
        return { ok: true }
      case 'application-version':
      case 'instances':
      case 'repair':
      case 'copy-instance':
      case 'compare-instances':
        return model.application.execute(JSON.parse(head) as ApplicationCommand, at, clusterTimeMs)
      case 'transaction-lines':
        return model.execute({ op: 'transactions', list: value.map(transactionOf) }, found)
      default:
        return model.execute(JSON.parse(head) as TableCommand, found)
    }
  }
}

function hasTexts(line: string): boolean {
  return line.startsWith('t\t')
}

function transactionOf(line: string): Transaction {
  if (hasTexts(line)) {
    const [outline = '', ...texts] = line.slice(2).split('\r')
    return JSON.parse(outline, (name, value) => (name === 'json' ? texts.shift() : value))
  }
  const [kind, ...fields] = line.split('\t')
  const [first, second, third, name, unique] = fields.map((field) => field || undefined)
  const json = fields.slice({ s: 1, n: 5 }[kind as string] ?? 3).join('\t') || undefined
  const change = {
    s: { op: 'set', key: first, json },
    a: { op: 'add', queue: first, id: second, group: third, json },
    n: { op: 'add', queue: first, id: second, group: third, name, unique, json },
    f: { op: 'finish', queue: first, id: second, token: Number(third), outcome: 'done', json },
  }[kind as string]
  return change === undefined ? JSON.parse(line) : ({ changes: [change] } as Transaction)
}

/** Digest of a store in the text of a snapshot. */
export function digestOfText(text: string): number {
  return linesOf(text).reduce((sum, line) => sum + crc32(line), 0)
}

/** Describes the difference between a store and the reference, for error messages. */
export function differenceOf(text: string, reference: ReferenceStore): string {
  const found = linesOf(text)
  const expected = reference.lines
  const missing = expected.filter((line) => !found.includes(line))
  const surplus = found.filter((line) => !expected.includes(line))
  return `it lacks ${missing.slice(0, 3).join(' and ') || 'nothing'}, and has ${surplus.slice(0, 3).join(' and ') || 'nothing'} instead`
}

/** The lines of a store, without the last one, which only counts them. */
function linesOf(text: string): string[] {
  return text.split('\n').slice(0, -2)
}
