// The short form of the command `transactions`. Every node reads each command, and reads this form in a quarter of the
// time of JSON. After `head`, each transaction has one line. Tabs separate its fields, and an empty field is missing:
//
//   s  key    value                  sets a key
//   a  queue  id  group  data        adds a job
//   n  queue  id  group  name  unique  data      the same, from cluster version 9 on
//   f  queue  id  token  result      finishes a job that is done
//   {…}                              any other transaction, as JSON

import { since } from '../cluster-version.ts'
import { parseJson } from '../json.ts'
import { hasLaterFields, limits, type Transaction, type TransactionChange } from './coordination-command.ts'

/** To earlier releases, this is an invalid command. */
const head = '{"op":"transaction-lines"}'
const newline = 0x0a
const simpleName = /^[\w ./:@-]+$/

export function encodeLines(list: readonly Transaction[]): Buffer {
  let text = head
  for (const transaction of list) {
    const { conditions, changes } = transaction
    const isSingle = conditions === undefined && changes.length === 1
    text += `\n${(isSingle ? lineOf(changes[0] as TransactionChange) : null) ?? JSON.stringify(transaction)}`
  }
  return Buffer.from(text)
}

/** Null when the change has no line of its own. */
function lineOf(change: TransactionChange): string | null {
  if (change.op === 'set') {
    const { key, json, ttlMs, session } = change
    return ttlMs === undefined && session === undefined && isSimple(key) ? `s\t${key}\t${json}` : null
  }
  if (change.op === 'add') {
    const { queue, id, group, json, priority, delayMs, atMs } = change
    const isPlain =
      (priority ?? delayMs ?? atMs ?? change.replace ?? change.maxDelayMs) === undefined &&
      isSimple(id) &&
      isSimple(group)
    if (!isPlain) return null
    if (!hasLaterFields(change)) return `a\t${queue}\t${id ?? ''}\t${group ?? ''}\t${json}`
    const { name, unique, settings, meta, parent } = change
    if ((settings ?? meta ?? parent) !== undefined || !isSimple(name) || !isSimple(unique)) return null
    return `n\t${queue}\t${id ?? ''}\t${group ?? ''}\t${name ?? ''}\t${unique ?? ''}\t${json}`
  }
  if (change.op !== 'finish' || hasLaterFields(change)) return null
  const { queue, id, token, json, outcome, error, retryInMs } = change
  const isDone =
    outcome === 'done' && (error ?? change.stack ?? change.leavesGroup) === undefined && retryInMs === undefined
  return isDone && isSimple(id) ? `f\t${queue ?? ''}\t${id}\t${token}\t${json ?? ''}` : null
}

function isSimple(name: string | undefined): boolean {
  return name === undefined || simpleName.test(name)
}

export function hasLines(payload: Uint8Array): boolean {
  for (let at = 0; at < head.length; at++) if (payload[at] !== head.charCodeAt(at)) return false
  return payload.length === head.length || payload[head.length] === newline
}

/** Below its cluster version, a form must be as invalid here as it is on a node of an earlier release. */
export function isKnownAt(payload: Uint8Array, version: number): boolean {
  if (version >= since.jobRecords || !hasLines(payload)) return true
  return (
    version >= since.shortForms && !Buffer.from(payload.buffer, payload.byteOffset, payload.length).includes('\nn\t')
  )
}

/** The transactions of a payload that `hasLines`, none of which is checked yet. It stops one after their limit. */
export function parseLines(payload: Buffer): readonly unknown[] {
  const reader = new LineReader(payload)
  const list: unknown[] = []
  while (list.length <= limits.transactionsPerEntry && reader.nextLine()) list.push(reader.transaction())
  return list
}

/** Each text is read from the bytes. A part of a longer string would keep all of that string in memory. */
class LineReader {
  readonly #bytes: Buffer
  /** One character for each byte, because searching a string is faster. */
  readonly #text: string
  #line = ''
  #lineStart = 0
  #lineEnd = head.length
  /** Start of the next field in the line. */
  #at = 0
  /** Lines share the name of their queue, so that it is read and hashed only once. */
  #queue: string | undefined

  constructor(bytes: Buffer) {
    this.#bytes = bytes
    this.#text = bytes.toString('latin1')
  }

  nextLine(): boolean {
    if (this.#lineEnd === this.#text.length) return false
    this.#lineStart = this.#lineEnd + 1
    const end = this.#text.indexOf('\n', this.#lineStart)
    this.#lineEnd = end === -1 ? this.#text.length : end
    this.#line = this.#text.slice(this.#lineStart, this.#lineEnd)
    this.#at = 0
    return true
  }

  transaction(): unknown {
    if (this.#line[0] === '{') return parseJson(this.#rest() as string)
    const change = this.#change()
    return change && { changes: [change] }
  }

  #change(): object | null {
    switch (this.#view()) {
      case 's':
        return { op: 'set', key: this.#field(), json: this.#rest() }
      case 'a':
        return { op: 'add', queue: this.#queueField(), id: this.#field(), group: this.#field(), json: this.#rest() }
      case 'n':
        return {
          op: 'add',
          queue: this.#queueField(),
          id: this.#field(),
          group: this.#field(),
          name: this.#field(),
          unique: this.#field(),
          json: this.#rest(),
        }
      case 'f':
        return {
          op: 'finish',
          queue: this.#queueField(),
          id: this.#field(),
          token: Number(this.#view()),
          outcome: 'done',
          json: this.#rest(),
        }
      default:
        return null
    }
  }

  /** The next field, as a part of the line. */
  #view(): string {
    const start = this.#at
    const tab = this.#line.indexOf('\t', start)
    this.#at = (tab === -1 ? this.#line.length : tab) + 1
    return this.#line.slice(start, this.#at - 1)
  }

  #field(): string | undefined {
    return this.#copy(this.#at, this.#view().length)
  }

  #queueField(): string | undefined {
    const start = this.#at
    const name = this.#view()
    if (name !== this.#queue) this.#queue = this.#copy(start, name.length)
    return this.#queue
  }

  /** JSON may hold tabs. */
  #rest(): string | undefined {
    return this.#copy(this.#at, this.#line.length - this.#at)
  }

  #copy(start: number, length: number): string | undefined {
    const from = this.#lineStart + start
    return length > 0 ? this.#bytes.toString('utf8', from, from + length) : undefined
  }
}
