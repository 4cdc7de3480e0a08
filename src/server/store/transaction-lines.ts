// The short form of the command `transactions`. Every node reads each command, and reads this form in a quarter of the
// time of JSON. After `head`, each transaction has one line. Tabs separate its fields, and an empty field is missing:
//
//   s  key    value                  sets a key
//   a  queue  id  group  data        adds a job
//   n  queue  id  group  name  unique  data      the same, from cluster version 9 on
//   f  queue  id  token  result      finishes a job that is done
//   t  {…}\rdata\rdata               any other transaction with data, values or results, from cluster version 9 on
//   {…}                              any other transaction, as JSON
//
// In a line `t`, each `json` of a change is 0, and the texts follow in the same order, each after a carriage return.
// Inside the JSON they would need escapes, which every node would have to remove again.

import { since } from '../../common/cluster-version.ts'
import { fieldsOf, parseJson } from '../json/json.ts'
import { compileHasMoreThan } from './commands/add-fields.ts'
import { limits } from './commands/limits.ts'
import type { Transaction, TransactionChange } from './commands/transaction.ts'
import { hasLaterFields } from './commands/transaction.ts'

const head = '{"op":"transaction-lines"}'
const [tab, newline, carriageReturn, openBrace] = [0x09, 0x0a, 0x0d, 0x7b]
const simpleName = /^[\w ./:@-]+$/
const exceedsAddLine = compileHasMoreThan('queue', 'id', 'group', 'name', 'unique', 'json')

/** `version` is the cluster version. */
export function encodeLines(list: readonly Transaction[], version: number): Buffer {
  const lines = [head]
  for (const transaction of list) {
    const { conditions, changes } = transaction
    const isSingle = conditions === undefined && changes.length === 1
    lines.push((isSingle ? shortLineOf(changes[0] as TransactionChange) : null) ?? generalLineOf(transaction, version))
  }
  const text = lines.join('\n')
  // Buffer.from takes three times as long for a long text.
  const payload = Buffer.allocUnsafe(Buffer.byteLength(text))
  payload.write(text)
  return payload
}

function generalLineOf(transaction: Transaction, version: number): string {
  if (version < since.unescapedLines) return JSON.stringify(transaction)
  let texts = ''
  const changes = transaction.changes.map((change) => {
    if (!('json' in change) || change.json === undefined) return change
    texts += `\r${change.json}`
    return { ...change, json: 0 }
  })
  const outline = JSON.stringify({ ...transaction, changes })
  return texts === '' ? outline : `t\t${outline}${texts}`
}

/** Null when the change has no line of its own. */
function shortLineOf(change: TransactionChange): string | null {
  if (change.op === 'set') {
    const { key, json, ttlMs, session } = change
    return ttlMs === undefined && session === undefined && isSimple(key) ? `s\t${key}\t${json}` : null
  }
  if (change.op === 'add') {
    const { queue, id, group, name, unique, json } = change
    if (exceedsAddLine(change) || !isSimple(id) || !isSimple(group)) return null
    if ((name ?? unique) === undefined) return `a\t${queue}\t${id ?? ''}\t${group ?? ''}\t${json}`
    if (!isSimple(name) || !isSimple(unique)) return null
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

/** Below its cluster version, a form is invalid, also when an old log is replayed. */
export function isKnownAt(payload: Uint8Array, version: number): boolean {
  if (version >= since.unescapedLines || !hasLines(payload)) return true
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length)
  return version >= since.shortTransactions && !bytes.includes('\nn\t') && !bytes.includes('\nt\t')
}

/** Gives the text for the JSON of a user between these positions of the payload. */
export type ReadJson = (payload: Buffer, start: number, end: number) => string

/** The transactions of a payload that `hasLines`, none of which is checked yet. It stops one after their limit. */
export function parseLines(payload: Buffer, readJson: ReadJson = textOf): readonly unknown[] {
  const reader = new LineReader(payload, readJson)
  const list: unknown[] = []
  while (list.length <= limits.transactionsPerEntry && reader.nextLine()) list.push(reader.transaction())
  return list
}

function textOf(payload: Buffer, start: number, end: number): string {
  return payload.toString('utf8', start, end)
}

/** Each text is read from the bytes. A part of a longer string would keep all of that string in memory. */
class LineReader {
  readonly #bytes: Buffer
  readonly #readJson: ReadJson
  #lineEnd = head.length
  /** Start of the next field. It is past `#lineEnd` when the line has no more. */
  #at = 0
  /** Lines share the name of their queue, so that it is read and hashed only once. */
  #queue: string | undefined

  constructor(bytes: Buffer, readJson: ReadJson) {
    this.#bytes = bytes
    this.#readJson = readJson
  }

  nextLine(): boolean {
    if (this.#lineEnd === this.#bytes.length) return false
    this.#at = this.#lineEnd + 1
    const end = this.#bytes.indexOf(newline, this.#at)
    this.#lineEnd = end === -1 ? this.#bytes.length : end
    return true
  }

  transaction(): unknown {
    const start = this.#at
    const first = this.#bytes[start] as number
    if (first === openBrace) return parseJson(textOf(this.#bytes, start, this.#lineEnd))
    if (this.#skipField() !== start + 1) return null
    const kind = String.fromCharCode(first)
    if (kind === 't') return this.#outlineWithTexts()
    const change = this.#change(kind)
    return change && { changes: [change] }
  }

  #change(kind: string): object | null {
    switch (kind) {
      case 's':
        return { op: 'set', key: this.#field(), json: this.#json() }
      case 'a':
        return { op: 'add', queue: this.#queueField(), id: this.#field(), group: this.#field(), json: this.#json() }
      case 'n':
        return {
          op: 'add',
          queue: this.#queueField(),
          id: this.#field(),
          group: this.#field(),
          name: this.#field(),
          unique: this.#field(),
          json: this.#json(),
        }
      case 'f':
        return {
          op: 'finish',
          queue: this.#queueField(),
          id: this.#field(),
          token: Number(this.#bytes.toString('latin1', this.#at, this.#skipField())),
          outcome: 'done',
          json: this.#json(),
        }
      default:
        return null
    }
  }

  #outlineWithTexts(): unknown {
    const transaction = parseJson(textOf(this.#bytes, this.#at, this.#skipText()))
    const { changes } = fieldsOf<Transaction>(transaction)
    if (!Array.isArray(changes)) return null
    for (const change of changes) {
      if (change?.json !== 0) continue
      if (this.#at >= this.#lineEnd) return null
      change.json = this.#readJson(this.#bytes, this.#at, this.#skipText())
    }
    return this.#at > this.#lineEnd ? transaction : null
  }

  /** Moves past the next tab, and returns the end of the field before it. */
  #skipField(): number {
    let end = this.#at
    while (end < this.#lineEnd && this.#bytes[end] !== tab) end++
    this.#at = end + 1
    return end
  }

  /** The same for the next carriage return. */
  #skipText(): number {
    const length = this.#bytes.subarray(this.#at, this.#lineEnd).indexOf(carriageReturn)
    const end = length === -1 ? this.#lineEnd : this.#at + length
    this.#at = end + 1
    return end
  }

  #field(): string | undefined {
    const start = this.#at
    const end = this.#skipField()
    return end > start ? textOf(this.#bytes, start, end) : undefined
  }

  #queueField(): string | undefined {
    const start = this.#at
    const last = this.#queue ?? ''
    let isSame = this.#skipField() - start === last.length
    for (let at = 0; isSame && at < last.length; at++) isSame = this.#bytes[start + at] === last.charCodeAt(at)
    if (isSame) return this.#queue
    this.#at = start
    this.#queue = this.#field()
    return this.#queue
  }

  /** The rest of the line, because JSON may hold tabs. */
  #json(): string | undefined {
    return this.#at < this.#lineEnd ? this.#readJson(this.#bytes, this.#at, this.#lineEnd) : undefined
  }
}
