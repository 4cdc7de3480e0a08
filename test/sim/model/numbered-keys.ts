// The expected records of clients that number their requests. Unlike the store, the model also remembers the keys below
// the floor, so it notices every key that enters the log twice.

import { since } from '../../../src/common/cluster-version.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { checksumOf } from '../../../src/server/store/meaning.ts'
import { encodeLines } from '../../../src/server/store/transaction-lines.ts'
import type { Findings } from './findings.ts'

/** The payload without its signature, the node of a backup, and the order of fields that a request can choose. */
export function meantBy({ kind, payload }: Entry): Uint8Array {
  if (kind !== 'store') return payload
  const text = Buffer.from(payload).toString()
  const [head = ''] = text.split('\n')
  const { member, ...command } = JSON.parse(head)
  if (command.op !== 'configure' && command.op !== 'backup') return text.endsWith('#') ? Buffer.from(head) : payload
  const names = [...head.matchAll(/"(\w+)":/g)].map(([, name]) => name as string)
  return Buffer.from(JSON.stringify(command, names.sort()))
}

export function numberedDigestOf(entry: Entry): string {
  const meant = Buffer.from(meantBy(entry))
  const isLong = entry.kind === 'store' && meant.toString().startsWith('{"op":"transactions"')
  return checksumOf(entry.kind, isLong ? encodeLines(JSON.parse(meant.toString()).list, since.unescapedLines) : meant)
}

interface ClientRecord {
  floor: number
  usedMs: number
  readonly keys: Set<string>
  kept: readonly { readonly request: string; readonly number: number; readonly line: string; readonly weight: number }[]
}

export class ModelNumberedKeys {
  readonly #findings: Findings
  /** In the order of their last use. */
  readonly #records = new Map<string, ClientRecord>()

  constructor(findings: Findings) {
    this.#findings = findings
  }

  get lines(): readonly string[] {
    return [...this.#records].flatMap(([client, { floor, usedMs, kept }]) => [
      `n ${JSON.stringify([client, floor, usedMs])}`,
      ...kept.map(({ line }) => line),
    ])
  }

  /** `line` is the line of the command in a snapshot. */
  add(key: string, line: string, resultJson: string, clusterTimeMs: number): void {
    const [client = '', number, floor] = key.slice(1).split(/[./]/)
    const record = this.#records.get(client) ?? { floor: 0, usedMs: 0, keys: new Set(), kept: [] }
    if (record.keys.has(key)) this.#findings.violated('a numbered key takes effect once', `${key} is in the log again`)
    // Another line of the same batch at the same cluster time does not move the client to the end of the order.
    const [request = ''] = key.split('/')
    const isContinued = record.usedMs === clusterTimeMs && record.kept.some((each) => each.request === request)
    record.keys.add(key)
    record.floor = Math.max(record.floor, Number(floor))
    record.usedMs = clusterTimeMs
    const command = { request, number: Number(number), line, weight: 1 + Math.floor(resultJson.length / 256) }
    record.kept = [...record.kept, command].filter((each) => each.number >= record.floor)
    if (!isContinued) this.#records.delete(client)
    this.#records.set(client, record)
  }

  expire(isExpired: (usedMs: number, totalWeight: number) => boolean): void {
    for (const [client, { usedMs }] of this.#records) {
      const commands = [...this.#records.values()].flatMap(({ kept }) => kept)
      const totalWeight = commands.reduce((sum, { weight }) => sum + weight, this.#records.size)
      if (!isExpired(usedMs, totalWeight)) return
      this.#records.delete(client)
    }
  }
}
