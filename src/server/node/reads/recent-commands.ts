// Reads the application's commands backwards, and finds one by its index or its idempotency key. Jobs and keys may put
// millions of entries between two commands, so one call reads only a bounded part of the log, and says where it ended.

import { type Entry, isCommand } from '../../raft/entry.ts'
import type { CommandSearch, FoundCommands, LoggedCommand, MissingCommand } from '../contract.ts'
import type { CoreWith } from '../shared/core.ts'
import { loggedCommandOf } from './committed.ts'

type Uses = CoreWith<'beginning' | 'firstIndex' | 'kept' | 'readLog' | 'store'>

/** A call begins no further read after this many entries or bytes. */
export const maxSearchedEntries = 10_000
const maxSearchedBytes = 8 * 1024 * 1024
/** Limits of one read, during which the event loop serves nothing else. */
const entriesPerRead = 1000
const bytesPerRead = 1024 * 1024
/** Limit on the commands of one answer. A larger command gets its own answer. */
const pageBytes = 1024 * 1024
/** A shorter gap is cheap to read again. */
const minGapEntries = 100
const maxGaps = 1000

export class CommandFinder {
  readonly #core: Uses
  /**
   * The gaps between commands that earlier calls have read: no command lies after the value, through the key. A
   * dashboard repeats its call every few seconds. With this, each repeat costs little, or gets further than the last.
   */
  readonly #gaps = new Map<number, number>()

  constructor(core: Uses) {
    this.#core = core
  }

  async find({ text, before, limit }: CommandSearch): Promise<Omit<FoundCommands, 'commandBeforeLog'>> {
    if (text === null) return { ...(await this.#readBack(before, limit, () => true)), missing: [] }
    if (!/^[!-~]+$/.test(text)) return { commands: [], earlier: null, missing: [] }
    // The first line of a batch stands for the batch.
    const keys = [text, `${text}/1`]
    const keyed = keys.map((key) => this.#core.store.find(key)).find((first) => first !== null)
    const named: (LoggedCommand | MissingCommand)[] = []
    if (keyed !== undefined) {
      const { index } = keyed.id
      // Only a write to the store has a result in the store.
      named.push(
        keyed.resultJson === null ? await this.#at(index, 'key') : { index, by: 'key', reason: 'not-a-command' },
      )
    }
    if (/^[1-9]\d{0,14}$/.test(text) && Number(text) !== keyed?.id.index)
      named.push(await this.#at(Number(text), 'index'))
    // The log may outlast the store's memory of a key. A numbered key is forgotten with its client's next request.
    const { commands, earlier } =
      keyed === undefined
        ? await this.#readBack(before, 1, ({ key }) => key !== null && keys.includes(key))
        : { commands: [], earlier: null }
    const found = new Map(commands.map((command) => [command.index, command]))
    for (const each of named) if (!('reason' in each)) found.set(each.index, each)
    return {
      commands: [...found.values()].sort((a, b) => b.index - a.index).slice(0, limit),
      earlier,
      missing: named.filter((each) => 'reason' in each),
    }
  }

  async #at(index: number, by: MissingCommand['by']): Promise<LoggedCommand | MissingCommand> {
    const core = this.#core
    if (index > core.store.appliedIndex) return { index, by, reason: 'not-reached' }
    const isInherited = index <= core.beginning.index
    const reading = isInherited ? core.kept?.read(index, 0) : index >= core.firstIndex && core.readLog(index, index, 0)
    const [entry] = (await reading) || []
    if (entry?.index !== index) return { index, by, reason: isInherited ? 'before-beginning' : 'compacted' }
    return isCommand(entry) ? loggedCommandOf(entry, core) : { index, by, reason: 'not-a-command' }
  }

  /** The log can be read only forwards, so this reads ranges of it, each before the previous one. */
  async #readBack(
    before: number,
    limit: number,
    isWanted: (entry: Entry) => boolean,
  ): Promise<Pick<FoundCommands, 'commands' | 'earlier'>> {
    const core = this.#core
    const commands: LoggedCommand[] = []
    const left = { entries: maxSearchedEntries, bytes: maxSearchedBytes, pageBytes }
    /** The newest entry that is not examined yet. No command lies after it, through `gapEnd`. */
    let next = Math.min(before - 1, core.store.listeners.lastCommand)
    let gapEnd = next
    let length = 1
    search: while (commands.length < limit && left.entries > 0 && left.bytes > 0) {
      next = Math.min(next, this.#gaps.get(gapEnd) ?? next)
      if (next < core.firstIndex) break
      const from = Math.max(next - length + 1, core.firstIndex)
      const entries = await core.readLog(from, next, bytesPerRead)
      left.entries -= Math.max(entries.length, 1)
      for (const { record } of entries) left.bytes -= record.length
      // Large entries have ended the read before `next`, or the log was compacted meanwhile.
      if (entries.at(-1)?.index !== next) {
        length = Math.max(Math.min(entries.length, length >> 1), 1)
        continue
      }
      length = Math.min(length * 4, entriesPerRead)
      for (const entry of entries.toReversed()) {
        if (isCommand(entry)) {
          if (isWanted(entry)) {
            left.pageBytes -= entry.payload.length
            if (commands.length > 0 && left.pageBytes < 0) break search
            commands.push(loggedCommandOf(entry, core))
          }
          this.#rememberGap(next, gapEnd)
          gapEnd = entry.index - 1
        }
        next = entry.index - 1
        if (commands.length === limit) break
      }
    }
    this.#rememberGap(next, gapEnd)
    return { commands, earlier: next < core.firstIndex ? null : next + 1 }
  }

  #rememberGap(after: number, through: number): void {
    if (through - after < minGapEntries) return
    if (this.#gaps.size >= maxGaps) this.#gaps.clear()
    this.#gaps.set(through, after)
  }
}
