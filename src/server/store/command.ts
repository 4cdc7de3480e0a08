// The commands of the store. The payload of their entry is one line of JSON. For `set`, the value follows on the next
// lines, exactly as it was sent. Transactions also have a short form: see transaction-lines.ts.

import { depthProblem, fieldsOf, isIndex, jsonProblem, maxJsonDepth, parseJson } from '../json/json.ts'
import { ApplicationCommand } from './application.ts'
import type { MetaPatch } from './commands/job-changes.ts'
import { TableCommand } from './commands/table-command.ts'
import { isInAttempt, type TransactionChange } from './commands/transaction.ts'
import { ListenersCommand } from './listeners.ts'
import { RosterCommand } from './roster.ts'
import { hasLines, parseLines, type ReadJson } from './transaction-lines.ts'

export const maxKeyBytes = 1024
/**
 * Keys that one command may delete. This many take about 15 ms, during which the node does nothing else. They also fit
 * into the list of latest changes, so that every watcher gets each deletion.
 */
export const maxDeletedKeys = 10_000
const [newline, carriageReturn] = [0x0a, 0x0d]

/**
 * Until release 0.8, `recover` gave entries new indexes, and rewrote the indexes that a command names. A client's retry
 * still names the old indexes. So a rewritten command carries its original digest, by which the store recognises the
 * retry.
 */
interface Renumbered {
  readonly digest?: string
}

export type StoreCommand =
  | TableCommand
  | ApplicationCommand
  | ListenersCommand
  | RosterCommand
  | ({
      readonly op: 'set'
      readonly key: string
      /** JSON text. */
      readonly valueJson: string
      /**
       * The command applies only if the key's `modifiedIndex` is this one. 0: only if the key does not exist. Null:
       * always.
       */
      readonly ifModifiedIndex: number | null
    } & Renumbered)
  | ({ readonly op: 'delete'; readonly key: string; readonly ifModifiedIndex: number | null } & Renumbered)
  /** Deletes every key that begins with the prefix, or none if there are more than `maxDeletedKeys`. */
  | { readonly op: 'delete-prefix'; readonly prefix: string }
  /** Stops delivery to the application before the command at `index`, until a `skip` or `release` names that index. */
  | { readonly op: 'hold'; readonly index: number }
  | { readonly op: 'release'; readonly index: number }
  /**
   * Leaves the command at `index` out of delivery, if the `hold` command at entry `heldAt` still stops its delivery.
   * `after` is the last command before `index` that is not skipped.
   */
  | {
      readonly op: 'skip'
      readonly index: number
      readonly heldAt: number
      readonly reason: string
      readonly after?: number
    }
  /** Sets the maximum number of idempotency keys. */
  | { readonly op: 'limit'; readonly maxKeys: number }
  /** Changes nothing. Every node computes the digest of its store at this entry. */
  | { readonly op: 'compare' }
  /** Makes the store forget everything that may still quote deleted data. See erasure.ts. */
  | { readonly op: 'erase' }
  /** Raises the cluster version: from now on, entries, messages and files may use what this version introduced. */
  | { readonly op: 'version'; readonly version: number }

export function encodeStoreCommand(command: Exclude<StoreCommand, { readonly op: 'set' }>): Buffer {
  return Buffer.from(JSON.stringify(command))
}

/** Encodes a `set` command. `valueJson` is JSON text of any size, and is not copied into a string. */
export function encodeSet(key: string, valueJson: Uint8Array, ifModifiedIndex: number | null): Buffer {
  const head = JSON.stringify({ op: 'set', key, ifModifiedIndex: ifModifiedIndex ?? undefined })
  return Buffer.concat([Buffer.from(`${head}\n`), valueJson])
}

/** Returns null when the payload is not a command of the store. Never throws, and depends only on the bytes. */
export function parseStoreCommand(payload: Uint8Array): StoreCommand | null {
  const bytes = asBuffer(payload)
  if (hasLines(bytes)) return parseShortTransactions(bytes)
  const end = bytes.indexOf(newline)
  const head = bytes.toString('utf8', 0, end === -1 ? bytes.length : end)
  // Skip the limit on JSON nesting for transactions, because they are long and the store keeps no parsed object of
  // them. `storeCommandProblem` checks their nesting when another node forwards them.
  const fields = fieldsOf<Record<string, unknown>>(parseJson(head, Number.POSITIVE_INFINITY))
  if (fields.op !== 'transactions' && head.length > 2 * maxJsonDepth && depthProblem(Buffer.from(head)) !== null)
    return null
  const { op, key, prefix, index, ifModifiedIndex = null, digest, heldAt, reason, maxKeys, version } = fields
  if (op === 'set' || op === 'delete') {
    if (keyProblem(key) !== null || (ifModifiedIndex !== null && !isIndex(ifModifiedIndex))) return null
    if (op === 'set' && end === -1) return null
    const command: Extract<StoreCommand, { readonly key: string }> =
      op === 'delete'
        ? { op, key: key as string, ifModifiedIndex }
        : { op, key: key as string, valueJson: onOneLine(bytes.toString('utf8', end + 1)), ifModifiedIndex }
    return typeof digest === 'string' ? { ...command, digest } : command
  }
  if (op === 'delete-prefix') return keyProblem(prefix) === null ? { op, prefix: prefix as string } : null
  if (op === 'limit') return isIndex(maxKeys) && maxKeys > 0 ? { op, maxKeys } : null
  if (op === 'compare') return { op }
  // Accept `erase` only in exactly this spelling, because the log recognizes the command by comparing bytes.
  if (op === 'erase') return head === '{"op":"erase"}' ? { op } : null
  if (op === 'version') return isIndex(version) ? { op, version } : null
  if (TableCommand(fields) || ApplicationCommand(fields) || ListenersCommand(fields) || RosterCommand(fields))
    return fields
  if (!isIndex(index)) return null
  if (op === 'hold' || op === 'release') return { op, index }
  if (op === 'skip' && isIndex(heldAt) && typeof reason === 'string')
    return { op, index, heldAt, reason, ...(isIndex(fields.after) && { after: fields.after }) }
  return null
}

/** Parses a `transactions` command in the compact form of transaction-lines.ts. Null when it is invalid. */
function parseShortTransactions(payload: Buffer, readJson?: ReadJson): StoreCommand | null {
  const command = { op: 'transactions', list: parseLines(payload, readJson) }
  return TableCommand(command) ? command : null
}

/** Placeholder for a JSON text that was already checked as bytes, and so need not be decoded. */
const checkedJson = '0'

/**
 * Describes what is wrong with a command of the store that another node forwarded. Null when the command is valid.
 * `maxVersion` is the newest cluster version that this release supports: a higher one in the log would stop every node
 * for good.
 */
export function storeCommandProblem(payload: Uint8Array, maxVersion: number): string | null {
  const bytes = asBuffer(payload)
  const values: Uint8Array[] = []
  // Check a transaction's short form as raw bytes, so that the leader decodes each value only once: to apply it.
  function takeValue(_: Buffer, start: number, end: number): string {
    const value = bytes.subarray(start, end)
    values.push(value)
    // The store accepts no text with a carriage return. Returning an empty text makes the command invalid.
    return value.includes(carriageReturn) ? '' : checkedJson
  }
  const isShort = hasLines(bytes)
  const command = isShort ? parseShortTransactions(bytes, takeValue) : parseStoreCommand(bytes)
  if (command === null || (command.op === 'transactions' && !isShort && depthProblem(payload) !== null))
    return 'it is not a command of the store'
  if (command.op === 'version' && command.version > maxVersion)
    return `it asks for version ${command.version}, and this release supports versions up to ${maxVersion}`
  if (command.op === 'set') values.push(bytes.subarray(bytes.indexOf(newline) + 1))
  for (const text of jsonTextsOf(command)) if (text !== checkedJson) values.push(Buffer.from(text))
  for (const value of values) {
    const problem = jsonProblem(value)
    if (problem !== null) return `its value ${problem}`
  }
  return null
}

/** Returns the JSON texts in a command's `json` fields and meta patches, so that they can be validated. */
function jsonTextsOf(command: StoreCommand): readonly string[] {
  if (command.op !== 'transactions') return 'json' in command && typeof command.json === 'string' ? [command.json] : []
  const texts: string[] = []
  for (const { changes } of command.list) {
    for (const change of changes) {
      if ('json' in change && typeof change.json === 'string') texts.push(change.json)
      for (const [, json] of patchOf(change) ?? []) if (json !== null) texts.push(json)
    }
  }
  return texts
}

/** Returns the edits that this change makes to a job's meta, if it has any. */
function patchOf(change: TransactionChange): MetaPatch | undefined {
  return change.op === 'add' || change.op === 'finish' || change.op === 'update-job' ? change.meta : undefined
}

/**
 * Whether the command adds new data. All other commands are small, free space or let a backlog drain, so they may use
 * the emergency space of a full disk.
 */
export function addsData(payload: Uint8Array): boolean {
  const command = parseStoreCommand(payload)
  // Count an erasure as new data. It needs a new log segment, and on a full disk later deletes would wait for that.
  if (command?.op === 'erase') return true
  if (command?.op !== 'transactions')
    return command?.op === 'set' || command?.op === 'schedule' || command?.op === 'lock'
  const grows = (change: TransactionChange) =>
    change.op === 'set' ||
    change.op === 'add' ||
    change.op === 'publish' ||
    change.op === 'send' ||
    (change.op === 'update-job' && (change.json ?? change.meta) !== undefined)
  return command.list.some((transaction) => transaction.changes.some(grows) && !isInAttempt(transaction))
}

/**
 * The name of the schedule that the command sets, deletes or pauses. Null for all other commands, most of which are not
 * parsed.
 */
export function changedSchedule(payload: Uint8Array): string | null {
  const command = asBuffer(payload).includes('schedule"') ? parseStoreCommand(payload) : null
  return command?.op === 'schedule' || command?.op === 'unschedule' || command?.op === 'pause-schedule'
    ? command.name
    : null
}

/**
 * Describes what is wrong with a key or a prefix, as the end of a sentence that begins with "The key". Null when it is
 * valid.
 */
export function keyProblem(key: unknown): string | null {
  if (typeof key !== 'string' || key === '') return 'is empty'
  // A UTF-16 unit takes at most three bytes, so most keys need no counting.
  if (key.length * 3 > maxKeyBytes && Buffer.byteLength(key) > maxKeyBytes) {
    return `takes more than ${maxKeyBytes} bytes as UTF-8: use a shorter key`
  }
  if (!key.isWellFormed()) return 'contains an unpaired surrogate, which a URL cannot encode: use complete characters'
  return null
}

/**
 * Replaces line breaks, which are only whitespace in valid JSON text. A snapshot holds each value on one line, and a
 * restored node must return the same text as the other nodes.
 */
function onOneLine(json: string): string {
  return json.includes('\n') ? json.replaceAll('\n', ' ') : json
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
