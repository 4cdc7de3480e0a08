// The application's state and position in one file. Each batch is one line, which is ignored unless it is complete. So
// each command takes effect exactly once, whenever the process is killed. The journal does not remove duplicates: a
// command that is delivered twice would show.

import { createHash } from 'node:crypto'
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readFileSync,
  renameSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { dirname } from 'node:path'

/** A command, as `writes.ts` or a test proposes it. */
export interface Write {
  readonly key: string
  readonly value: unknown
  /** Makes the command large. The digest covers it, but the journal does not store it. */
  readonly padding?: string
}

/** A command, as the sidecar delivers it. */
export interface Delivered {
  readonly index: number
  readonly term: number
  readonly timestamp: string
  /** Idempotency key. */
  readonly key?: string
  readonly command: Write
}

/** Effect of one command. `count` and `digest` depend on every earlier effect and on the order. */
export interface Effect {
  readonly index: number
  readonly term: number
  readonly timestamp: string
  readonly idempotencyKey: string | null
  readonly write: Omit<Write, 'padding'>
  readonly count: number
  readonly digest: string
}

/** Result that the proposer of a command receives. */
export type WriteResult = Pick<Effect, 'count' | 'digest'>

/** One line of the file. */
interface Batch {
  readonly after: number
  readonly position: number
  /** Number of times that a snapshot has replaced the state. */
  readonly restores: number
  readonly effects: readonly Effect[]
}

export class Journal {
  readonly #path: string
  #file: number
  #effects: Effect[] = []
  #position = 0
  #restores = 0

  constructor(path: string) {
    this.#path = path
    const text = existsSync(path) ? readFileSync(path, 'utf8') : ''
    // An incomplete last line was never acknowledged, so it is dropped.
    const whole = text.slice(0, text.lastIndexOf('\n') + 1)
    for (const batch of batchesIn(whole)) this.#take(batch)
    this.#file = openSync(path, 'a')
    ftruncateSync(this.#file, Buffer.byteLength(whole))
    syncDirectory(path)
  }

  get position(): number {
    return this.#position
  }

  get restores(): number {
    return this.#restores
  }

  get effects(): readonly Effect[] {
    return this.#effects
  }

  /** Applies a batch that begins at the current position. The batch is durable on return. */
  apply(commands: readonly Delivered[]): readonly WriteResult[] {
    const effects: Effect[] = []
    let last = this.#effects.at(-1)
    for (const delivered of commands) {
      last = effectOf(delivered, last)
      effects.push(last)
    }
    const position = last?.index ?? this.#position
    const batch: Batch = { after: this.#position, position, restores: this.#restores, effects }
    writeWhole(this.#file, `${JSON.stringify(batch)}\n`)
    fdatasyncSync(this.#file)
    this.#take(batch)
    return effects.map(({ count, digest }) => ({ count, digest }))
  }

  /** Replaces the state by a snapshot at this position. The new state is durable on return. */
  restore(effects: readonly Effect[], position: number): void {
    const batch: Batch = { after: 0, position, restores: this.#restores + 1, effects }
    const temporary = `${this.#path}.new`
    const file = openSync(temporary, 'w')
    writeFileSync(file, `${JSON.stringify(batch)}\n`)
    fsyncSync(file)
    closeSync(file)
    renameSync(temporary, this.#path)
    syncDirectory(this.#path)
    closeSync(this.#file)
    this.#file = openSync(this.#path, 'a')
    this.#effects = []
    this.#take(batch)
  }

  #take({ position, restores, effects }: Batch): void {
    for (const effect of effects) this.#effects.push(effect)
    this.#restores = restores
    this.#position = position
  }
}

/** Indexes of the last `count` batches in a journal file. The application need not run. */
export function lastBatches(path: string, count: number): { readonly from: number; readonly through: number } {
  const text = existsSync(path) ? readFileSync(path, 'utf8') : ''
  const batches = batchesIn(text.slice(0, text.lastIndexOf('\n') + 1)).slice(-count)
  return { from: (batches[0]?.after ?? 0) + 1, through: batches.at(-1)?.position ?? 0 }
}

function batchesIn(text: string): Batch[] {
  return text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line) as Batch]))
}

function effectOf({ index, term, timestamp, key, command }: Delivered, previous: Effect | undefined): Effect {
  const hash = createHash('sha256').update(previous?.digest ?? '')
  const digest = hash.update(JSON.stringify([index, term, timestamp, key ?? null, command])).digest('base64url')
  const count = (previous?.count ?? 0) + 1
  const write = { key: command.key, value: command.value }
  return { index, term, timestamp, idempotencyKey: key ?? null, write, count, digest: digest.slice(0, 16) }
}

function writeWhole(file: number, text: string): void {
  const bytes = Buffer.from(text)
  for (let written = 0; written < bytes.length;) written += writeSync(file, bytes, written)
}

function syncDirectory(path: string): void {
  const directory = openSync(dirname(path), 'r')
  fsyncSync(directory)
  closeSync(directory)
}
