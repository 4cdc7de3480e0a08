// Watches that wait for a change of their prefix. One loop reads the changes for all of them, so a watch costs nothing
// while other keys change.

import type { Node } from '../../node/contract.ts'
import { heartbeatMs } from '../http/event-stream.ts'

/** Ends a wait, with an error if one is given. */
type End = (error?: unknown) => void

export class PrefixWaits {
  readonly #node: Node
  /** By the length of the prefix, and by the prefix. So a change costs one look-up for each length. */
  readonly #waits = new Map<number, Map<string, Set<End>>>()
  /** The loop has read all changes through this index. Null while it does not run. */
  #through: number | null = null

  constructor(node: Node) {
    this.#node = node
  }

  /**
   * Waits for a change after the store's current index, and may end without one. Resolves with an index through which
   * the prefix has not changed since the call. Rejects with ReadError.
   */
  wait(prefix: string, timeoutMs: number, signal: AbortSignal): Promise<number> {
    const { appliedIndex } = this.#node.store
    const prefixes = this.#waits.getOrInsert(prefix.length, new Map())
    const ends = prefixes.getOrInsert(prefix, new Set())
    return new Promise((resolve, reject) => {
      const leave = () => end()
      const timer = setTimeout(leave, timeoutMs)
      const end: End = (error) => {
        clearTimeout(timer)
        signal.removeEventListener('abort', leave)
        ends.delete(end)
        if (ends.size === 0) prefixes.delete(prefix)
        if (prefixes.size === 0) this.#waits.delete(prefix.length)
        if (error === undefined) resolve(Math.max(appliedIndex, this.#through ?? 0))
        else reject(error)
      }
      ends.add(end)
      signal.addEventListener('abort', leave)
      if (this.#through === null) void this.#follow()
    })
  }

  async #follow(): Promise<void> {
    try {
      while (this.#waits.size > 0) {
        this.#through = this.#node.store.appliedIndex
        await this.#node.waitCommitted(this.#through, heartbeatMs)
        const changes = this.#node.store.changesAfter(this.#through)
        if (changes === null) this.#endAll()
        else for (const { key } of changes) this.#endFor(key)
      }
    } catch (error) {
      this.#endAll(error)
    }
    this.#through = null
  }

  #endFor(key: string): void {
    for (const [length, prefixes] of this.#waits) {
      const ends = prefixes.get(key.slice(0, length))
      if (ends !== undefined) for (const end of ends) end()
    }
  }

  #endAll(error?: unknown): void {
    for (const prefixes of this.#waits.values())
      for (const ends of prefixes.values()) for (const end of ends) end(error)
  }
}
