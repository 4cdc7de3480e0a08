// Formats an entry of the log on one line, as text or as JSON. The secret ids of sessions are never shown.

import { createHash } from 'node:crypto'
import type { Inspection } from '../../server/storage/directory/inspect-directory.ts'
import { parseStoreCommand } from '../../server/store/command.ts'
import { hasLines } from '../../server/store/transaction-lines.ts'

export type LogEntry = ReturnType<Inspection['entries']> extends AsyncGenerator<infer Each> ? Each : never

export function entryLine(entry: LogEntry, node: string | null): string {
  const { index, term, kind, timestampMs, record, key, traceparent } = entry
  const parts = [String(index), String(term), kind.padEnd(13), isoTime(timestampMs), `${record.length} B`]
  if (node !== null) parts.push(`node=${node}`)
  if (key !== null) parts.push(`key=${key}`)
  if (traceparent !== null) parts.push(`traceparent=${traceparent}`)
  const text = textOf(entry)
  if (text !== null) parts.push(text)
  return parts.join('  ')
}

export function entryJson(entry: LogEntry, node: string | null): string {
  const { index, term, kind, timestampMs, record, key, traceparent, payload } = entry
  const fields = {
    type: 'entry',
    index,
    term,
    kind,
    timestamp: isoTime(timestampMs),
    sizeBytes: record.length,
    ...(node === null ? {} : { node }),
    ...(key === null ? {} : { key }),
    ...(traceparent === null ? {} : { traceparent }),
  }
  if (kind === 'noop') return JSON.stringify(fields)
  if (kind === 'bytes') return JSON.stringify({ ...fields, bytes: Buffer.from(payload).toString('base64') })
  const texts = textsOf(entry)
  if (!Object.values(texts).every(isJson)) return JSON.stringify({ ...fields, text: textOf(entry) })
  // Copies the original text, because JSON.parse would round a number such as 12345678901234567890.
  const members = Object.entries(texts).map(([name, text]) => `,${JSON.stringify(name)}:${text}`)
  return `${JSON.stringify(fields).slice(0, -1)}${members.join('')}}`
}

/** If a command of the store sets a value, the value begins on its second line. */
function textsOf({ kind, payload }: LogEntry): Readonly<Record<string, string>> {
  const text = readable(kind, payload)
  const end = kind === 'store' ? text.indexOf('\n') : -1
  if (end !== -1) return { store: text.slice(0, end), value: onOneLine(text.slice(end + 1)) }
  return { [kind === 'json' ? 'command' : kind]: onOneLine(text) }
}

/** Null when the entry has no text. */
function textOf({ kind, payload }: LogEntry): string | null {
  if (kind === 'noop' || kind === 'bytes') return null
  return onOneLine(readable(kind, payload))
}

/**
 * A command of the store holds the JSON of users as a string, which is shown without its escapes. A digest replaces the
 * id of a session, so that its entries can still be followed.
 */
function readable(kind: LogEntry['kind'], payload: Uint8Array): string {
  const isShort = kind === 'store' && hasLines(payload)
  const text = isShort ? JSON.stringify(parseStoreCommand(payload) ?? utf8(payload)) : utf8(payload)
  // A command with a second line sets a plain value, and has neither.
  if (kind !== 'store' || text.includes('\n') || !isJson(text)) return text
  return readableJson(JSON.parse(text))
}

function readableJson(value: unknown, name = ''): string {
  if (typeof value === 'string' && name === 'json' && isJson(value)) return value
  if (typeof value === 'string' && (name === 'session' || name === 'sessions'))
    return `"#${createHash('sha256').update(value).digest('hex').slice(0, 8)}"`
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  if (Array.isArray(value) && name === 'meta') return `[${value.map(readableMetaEntry).join(',')}]`
  if (Array.isArray(value)) return `[${value.map((item) => readableJson(item, name)).join(',')}]`
  const fields = Object.entries(value).map(([key, field]) => `${JSON.stringify(key)}:${readableJson(field, key)}`)
  return `{${fields.join(',')}}`
}

/** A name and its value. A deleted entry has only its name, because null is a value. */
function readableMetaEntry(entry: unknown): string {
  if (!Array.isArray(entry)) return readableJson(entry)
  const [name, json] = entry
  return `[${readableJson(name)}${json === null ? '' : `,${readableJson(json, 'json')}`}]`
}

function utf8(payload: Uint8Array): string {
  return Buffer.from(payload.buffer, payload.byteOffset, payload.length).toString()
}

/** JSON has line breaks only between tokens, where a space means the same. */
function onOneLine(text: string): string {
  return text.replace(/[\r\n]+/g, ' ')
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

function isoTime(timestampMs: number): string {
  const date = new Date(timestampMs)
  return Number.isNaN(date.getTime()) ? `${timestampMs} ms` : date.toISOString()
}
