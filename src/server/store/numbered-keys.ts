// Exactly once for clients that number their requests (§6.3 of Ongaro's thesis). Their idempotency keys have this form,
// and the commands of a batch append `/` and their line:
//
//   ~CLIENT.NUMBER.FLOOR
//
// The client guarantees that it never repeats a request whose number is below FLOOR. So its record holds only the last
// few requests, however many it sends. A late copy of an older request is refused. A record is kept for as long as an
// ordinary key, counted from its last request.

import { keyLifetimeMs, minKeyLifetimeMs, weightOf } from './idempotency-table.ts'
import type { KeyedCommand } from './key-rows.ts'

interface RequestKey {
  /** The idempotency key without the `/line` suffix of a batch. */
  readonly text: string
  readonly client: string
  readonly number: number
  readonly floor: number
}

interface Request {
  readonly number: number
  /** The request's commands, indexed by their line in the batch. A request that is not a batch has only line 0. */
  readonly commands: KeyedCommand[]
  weight: number
}

interface ClientRecord {
  readonly client: string
  floor: number
  clusterTimeMs: number
  readonly requests: Map<string, Request>
  /**
   * How many snapshot copies of the table had been made when this record was created. A later copy may still read the
   * record, so a write must then clone the record first.
   */
  readonly copies: number
}

export interface RecordCopy extends Readonly<Omit<ClientRecord, 'requests' | 'copies'>> {
  readonly commands: readonly KeyedCommand[]
}

const tilde = 0x7e
const slash = 0x2f
const zero = 0x30
const maxLine = 10_000

export class NumberedKeys {
  /** The record that was used longest ago comes first. */
  readonly #records = new Map<string, ClientRecord>()
  #oldest: ClientRecord | undefined
  #weight = 0
  #copies = 0
  /** Caches the last parsed key, because the commands of a batch follow each other and differ only in their `/line`. */
  #parsed: RequestKey | null = null
  #line = 0

  /** How many idempotency keys this table counts for against MAX_IDEMPOTENCY_KEYS. A long result counts as several. */
  get weight(): number {
    return this.#weight
  }

  /** Cluster time of the last request of the client that has been idle longest. Its record expires next. */
  get oldestMs(): number | undefined {
    return this.#oldest?.clusterTimeMs
  }

  isNumbered(key: string): boolean {
    return this.#parse(key) !== null
  }

  /** Returns the first command with this numbered idempotency key, or null if the table has none. */
  find(key: string): KeyedCommand | null {
    const request = this.#parse(key)
    if (request === null) return null
    return this.#records.get(request.client)?.requests.get(request.text)?.commands[this.#line] ?? null
  }

  /**
   * Whether the client has declared that it will not repeat this key's request. A late copy must be refused, because
   * the request may already have taken effect.
   */
  isRetired(key: string): boolean {
    const request = this.#parse(key)
    return request !== null && request.number < (this.#records.get(request.client)?.floor ?? 0)
  }

  /** Remembers a command under its idempotency key, which must be a numbered key. */
  add(command: KeyedCommand): void {
    const key = this.#parse(command.key) as RequestKey
    const record = this.#changeable(key.client)
    let request = record?.requests.get(key.text)
    if (request === undefined || record?.clusterTimeMs !== command.clusterTimeMs) {
      const { floor, requests } = this.use(key.client, key.floor, command.clusterTimeMs)
      if (key.number < floor) return
      request ??= { number: key.number, commands: [], weight: 0 }
      requests.set(key.text, request)
    }
    const line = this.#line
    if (request.commands[line] !== undefined) return
    request.commands[line] = command
    request.weight += weightOf(command)
    this.#weight += weightOf(command)
  }

  /** Marks the client's record as just used, and forgets its requests with numbers below `floor`. Returns it. */
  use(client: string, floor: number, clusterTimeMs: number): ClientRecord {
    const record = this.#changeable(client) ?? {
      client,
      floor,
      clusterTimeMs,
      requests: new Map(),
      copies: this.#copies,
    }
    if (!this.#records.delete(client)) this.#weight++
    this.#records.set(client, record)
    if (this.#oldest === undefined || this.#oldest === record) this.#oldest = this.#records.values().next().value
    record.clusterTimeMs = Math.max(record.clusterTimeMs, clusterTimeMs)
    if (floor > record.floor) this.#raiseFloor(record, floor)
    return record
  }

  /** Deletes the records of idle clients. They expire sooner while the table counts for more than `maxWeight` keys. */
  expire(clusterTimeMs: number, maxWeight: number): void {
    while (this.#oldest !== undefined) {
      const ageMs = clusterTimeMs - this.#oldest.clusterTimeMs
      if (ageMs < (this.#weight > maxWeight ? minKeyLifetimeMs : keyLifetimeMs)) return
      for (const { weight } of this.#oldest.requests.values()) this.#weight -= weight
      this.#records.delete(this.#oldest.client)
      this.#weight--
      this.#oldest = this.#records.values().next().value
    }
  }

  /** Returns a copy of the clients' records that later changes do not affect. It is cheap, because it shares them. */
  all(): Iterable<RecordCopy> {
    const records = [...this.#records.values()]
    this.#copies++
    return {
      *[Symbol.iterator]() {
        for (const { client, floor, clusterTimeMs, requests } of records)
          yield { client, floor, clusterTimeMs, commands: [...requests.values()].flatMap(({ commands }) => commands) }
      },
    }
  }

  /** Returns the client's record for writing. A record that a copy of the table may still read is cloned first. */
  #changeable(client: string): ClientRecord | undefined {
    const shared = this.#records.get(client)
    if (shared === undefined || shared.copies === this.#copies) return shared
    const requests = new Map<string, Request>()
    for (const [text, { number, commands, weight }] of shared.requests)
      requests.set(text, { number, commands: commands.slice(), weight })
    const { floor, clusterTimeMs } = shared
    const record = { client: shared.client, floor, clusterTimeMs, requests, copies: this.#copies }
    this.#records.set(client, record)
    if (this.#oldest === shared) this.#oldest = record
    return record
  }

  #raiseFloor(record: ClientRecord, floor: number): void {
    record.floor = floor
    for (const [text, { number, weight }] of record.requests) {
      if (number >= floor) continue
      record.requests.delete(text)
      this.#weight -= weight
    }
  }

  /** Parses a numbered key, and sets `#line` to its line in the batch. Returns null for any other key. */
  #parse(key: string): RequestKey | null {
    if (key.charCodeAt(0) !== tilde) return null
    // `indexOf` is several times faster here than `startsWith`.
    if (this.#parsed !== null && key.indexOf(this.#parsed.text) === 0) {
      this.#line = batchLineNumber(key, this.#parsed)
      if (this.#line >= 0) return this.#parsed
    }
    const [text, client = '', number, floor] = /^~([\w-]{16,36})\.(\d{1,15})\.(\d{1,15})/.exec(key) ?? []
    if (text === undefined || Number(floor) > Number(number)) return null
    const record = this.#records.get(client)
    // Reuse the record's own `client` string, because a Map finds the identical string faster than an equal one.
    this.#parsed = { text, client: record?.client ?? client, number: Number(number), floor: Number(floor) }
    this.#line = batchLineNumber(key, this.#parsed)
    return this.#line >= 0 ? this.#parsed : null
  }
}

/** Returns the key's line in its batch, or 0 without a `/line` suffix. Returns -1 for any other suffix. */
function batchLineNumber(key: string, { text: { length } }: RequestKey): number {
  if (key.length === length) return 0
  if (key.charCodeAt(length) !== slash) return -1
  let line = 0
  for (let at = length + 1; at < key.length; at++) {
    const digit = key.charCodeAt(at) - zero
    line = line * 10 + digit
    if (digit < 0 || digit > 9 || line === 0 || line > maxLine) return -1
  }
  return line === 0 ? -1 : line
}
