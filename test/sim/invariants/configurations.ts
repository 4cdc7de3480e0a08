// The members of the cluster, as the logs of the nodes say. No check has a list of members of its own.

import { type Configuration, decodeConfiguration, voterIds } from '../../../src/server/raft/configuration.ts'
import type { Entry, EntryId } from '../../../src/server/raft/entry.ts'
import type { Terms } from './node-record.ts'

interface Seen extends EntryId {
  readonly configuration: Configuration
}

export class Configurations {
  /** The fewest voters that a configuration has had. */
  fewestVoters: number
  readonly #founding: Configuration
  /** Every configuration that a log has held, ordered by index. */
  readonly #seen: Seen[] = []

  constructor(founding: Configuration) {
    this.#founding = founding
    this.fewestVoters = voterIds(founding).length
  }

  /** The founding configuration, and each one that a log has held. */
  get all(): readonly Configuration[] {
    return [this.#founding, ...this.#seen.map(({ configuration }) => configuration)]
  }

  /** Returns the configuration of the entry when it is new. */
  see({ kind, term, index, payload }: Entry): Configuration | null {
    if (kind !== 'configuration' || this.#seen.some((seen) => seen.term === term && seen.index === index)) return null
    const configuration = decodeConfiguration(payload)
    this.#seen.splice(this.#seen.findLastIndex((seen) => seen.index <= index) + 1, 0, { term, index, configuration })
    this.fewestVoters = Math.min(this.fewestVoters, voterIds(configuration).length)
    return configuration
  }

  /** The last configuration through this index in a log with these terms. */
  of(terms: Terms, through = terms.length - 1): Configuration {
    const last = this.#seen.findLast(({ index, term }) => index <= through && terms[index] === term)
    return last?.configuration ?? this.#founding
  }

  /** The configurations that may still be committed after a log with these terms. */
  after(terms: Terms): readonly Configuration[] {
    const pending = this.#seen.filter(({ index, term }) => index >= terms.length && term >= (terms.at(-1) ?? 0))
    return pending.map(({ configuration }) => configuration)
  }
}
