// Applies delivered commands in order and once each. It compares each batch with the current position of the
// application. The caller ensures that nothing else changes the state meanwhile.

import type { Json } from '../exact-json.ts'
import type { CommandMeta, DeliveredCommand, HookBatch } from './batch.ts'
import { PoisonCommand } from './poison.ts'

/**
 * Applies one command. Its return value is the result, a JSON value. Every instance gets every command, and what throws
 * on one usually throws on all: then no instance gets any further command until `apply` succeeds, or until
 * `raft-sidecar skip` skips the command. So return a result for a command that is invalid, and throw only for a failure
 * that passes, such as that of a database.
 */
export type Apply<Command = unknown> = (command: Command, meta: CommandMeta) => unknown

/**
 * Like Apply, but applies all commands or none, as in a transaction. Returns one result per command, or nothing if all
 * results are null.
 */
export type ApplyBatch<Command = unknown> = (
  commands: readonly DeliveredCommand<Command>[],
  after: number,
) => readonly unknown[] | undefined | Promise<readonly unknown[] | undefined>

type ApplyAnswer =
  /** One JSON text per command. Null when all results are null. */
  | { readonly type: 'applied'; readonly results: readonly string[] | null }
  | { readonly type: 'elsewhere'; readonly position: number }
  | { readonly type: 'poison'; readonly index: number; readonly reason: string }

interface DeliveryOptions {
  /** Exactly one of these two is set. */
  readonly apply: Apply | null
  readonly applyBatch: ApplyBatch | null
  /** Null when the state is in memory and starts empty. Its position is then kept here. */
  readonly position: (() => number | Promise<number>) | null
  readonly json: Json
  /** Receives the error for a result that has no JSON form. The command counts as applied. */
  readonly onError: (error: unknown) => void
}

/**
 * Results of a batch in which `apply` failed. They are needed when the sidecar sends the batch again, or the part
 * before the failure.
 */
interface Unfinished {
  readonly after: number
  readonly indexes: readonly number[]
  readonly results: readonly string[]
}

export class CommandApplier {
  readonly #options: DeliveryOptions
  #position = 0
  #unfinished: Unfinished | null = null

  constructor(options: DeliveryOptions) {
    this.#options = options
  }

  async position(): Promise<number> {
    if (this.#options.position === null) return this.#position
    const position = await this.#options.position()
    if (Number.isSafeInteger(position) && position >= 0) return position
    throw new TypeError(
      `position() returned ${String(position)}: return the index of the last command in the state, or 0`,
    )
  }

  restored(position: number): void {
    this.#position = position
    this.#unfinished = null
  }

  /** Rethrows what `apply` threw. */
  async take(batch: HookBatch): Promise<ApplyAnswer> {
    const position = await this.position()
    const known = position === batch.after ? [] : this.#resultsUpTo(position, batch)
    if (known === null || batch.commands.length === 0) return { type: 'elsewhere', position }
    try {
      return await this.#apply(batch, known)
    } catch (error) {
      if (error instanceof PoisonCommand) return poisonOf(error, batch)
      throw error
    }
  }

  /**
   * Null when the state does not fit the start of this batch, or when the results of its first commands are unknown.
   */
  #resultsUpTo(position: number, { after, commands }: HookBatch): readonly string[] | null {
    const unfinished = this.#unfinished
    if (unfinished === null || unfinished.after !== after || unfinished.indexes.at(-1) !== position) return null
    const isSame = unfinished.indexes.every((index, at) => commands[at]?.index === index)
    return isSame ? unfinished.results : null
  }

  async #apply(batch: HookBatch, known: readonly string[]): Promise<ApplyAnswer> {
    const { apply, applyBatch } = this.#options
    if (apply !== null) return { type: 'applied', results: await this.#oneByOne(apply, batch, known) }
    const { commands, after } = batch
    const results = (await applyBatch?.(commands, after)) ?? null
    // The function returned, so the commands are applied, whatever it returned.
    this.#position = commands.at(-1)?.index ?? this.#position
    if (results === null) return { type: 'applied', results: null }
    if (!Array.isArray(results) || results.length !== commands.length)
      throw new TypeError(`applyBatch did not return one result for each of ${commands.length} commands`)
    return { type: 'applied', results: results.map((result) => this.#jsonOf(result)) }
  }

  async #oneByOne(apply: Apply, { after, commands }: HookBatch, known: readonly string[]): Promise<readonly string[]> {
    const results = [...known]
    try {
      while (results.length < commands.length) {
        const next = commands[results.length] as DeliveredCommand
        const returned = apply(next.command, metaOf(next))
        const result = typeof returned === 'object' || typeof returned === 'function' ? await returned : returned
        this.#position = next.index
        results.push(this.#jsonOf(result))
      }
      return results
    } catch (error) {
      if (error instanceof PoisonCommand && error.index === null) {
        const { message, cause } = error
        throw new PoisonCommand(message, commands[results.length]?.index ?? null, { cause })
      }
      throw error
    } finally {
      const indexes = commands.slice(0, results.length).map((command) => command.index)
      if (results.length < commands.length) this.#unfinished = { after, indexes, results }
    }
  }

  #jsonOf(result: unknown): string {
    try {
      return this.#options.json.stringify(result) ?? 'null'
    } catch (error) {
      this.#options.onError(error)
      return 'null'
    }
  }
}

function metaOf({
  index,
  term,
  timestamp,
  timestampMs,
  version,
  key,
  traceparent,
  schedule,
}: CommandMeta): CommandMeta {
  const meta = { index, term, timestamp, timestampMs, version, key, traceparent }
  return schedule === undefined ? meta : { ...meta, schedule }
}

function poisonOf(error: PoisonCommand, { commands }: HookBatch): ApplyAnswer {
  const index = error.index ?? (commands.length === 1 ? commands[0]?.index : undefined)
  if (index !== undefined && commands.some((command) => command.index === index))
    return { type: 'poison', index, reason: error.message }
  throw new TypeError('A PoisonCommand thrown by applyBatch must name the index of one of its commands', {
    cause: error,
  })
}
