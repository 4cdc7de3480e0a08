// What must hold in every state. No check uses the code of the core, which may have a planted bug.

import type { ReadOutcome } from '../../../../src/server/raft/work.ts'

export type Invariant =
  | 'a term has at most one leader'
  | 'a leader has every committed entry'
  | 'all nodes commit the same entries'
  | 'a read is never stale'
  | 'a read waits only for committed entries'
  | 'the logs of all nodes match'
  | 'a committed entry survives a power cut'
  | 'no message is impossible'
  | 'the assertions of the core hold'

export interface Violation {
  readonly invariant: Invariant
  readonly detail: string
}

/** The names of a node's entries, in memory and on disk. */
export interface Logs {
  readonly id: number
  readonly node: string
  readonly log: readonly string[]
  readonly disk: readonly string[]
  /** The voters according to the disk. */
  readonly voters: readonly string[]
  /** The disk has gone back, and the core does not count the node's vote fully yet. */
  readonly isInDoubt: boolean
}

/** What a step has done that the invariants must remember or check. */
export interface News {
  readonly violation?: Violation
  readonly node?: string
  readonly elected?: { readonly term: number; readonly log: readonly string[] }
  readonly committed?: readonly string[]
  readonly beganRead?: number
  readonly answers?: readonly ReadOutcome[]
}

/** What the invariants remember, because the nodes may forget it. */
export interface Past {
  readonly leaders: Readonly<Record<number, string>>
  /** Every entry that any node has committed. */
  readonly committed: readonly string[]
  /** For each open read, the number of entries that were committed when it began. */
  readonly reads: Readonly<Record<string, number>>
  readonly violation: Violation | null
}

export const noPast: Past = { leaders: {}, committed: [], reads: {}, violation: null }

export function remember(past: Past, { node = '', elected, beganRead, ...news }: News): Past {
  const [leaders, committed, reads] = [{ ...past.leaders }, [...past.committed], { ...past.reads }]
  const broken = (invariant: Invariant, detail: string) => ({ ...past, violation: { invariant, detail } })
  if (news.violation !== undefined) return { ...past, violation: news.violation }
  if (beganRead !== undefined) reads[node + beganRead] = committed.length
  if (elected !== undefined) {
    const { term, log } = elected
    if (term in leaders)
      return broken('a term has at most one leader', `${leaders[term]} and ${node} lead term ${term}`)
    // Late votes can elect the leader of an old term, which need not have what later terms have committed.
    const isNewest = Object.keys(leaders).every((other) => Number(other) < term)
    const lacked = committed.find((entry, i) => log[i] !== entry)
    if (isNewest && lacked) return broken('a leader has every committed entry', `${node} leads without ${lacked}`)
    leaders[term] = node
  }
  for (const [i, entry] of news.committed?.entries() ?? []) {
    committed[i] ??= entry
    if (committed[i] !== entry)
      return broken('all nodes commit the same entries', `${node} commits ${entry} instead of ${committed[i]}`)
  }
  for (const { readId, index } of news.answers ?? []) {
    const least = reads[node + readId] ?? 0
    delete reads[node + readId]
    if (index !== null && index < least)
      return broken('a read is never stale', `${node} reads at ${index}, but ${least} was committed before the read`)
    if (index !== null && index > committed.length)
      return broken('a read waits only for committed entries', `${node} reads at ${index}, which is not committed`)
  }
  return { leaders, committed, reads, violation: null }
}

export function checkLogs(all: readonly Logs[], { committed }: Past): Violation | null {
  for (const { node, log, disk, voters } of all) {
    for (const other of all) {
      const last = log.findLastIndex((entry, i) => termOf(entry) === termOf(other.log[i]))
      if (log.some((entry, i) => i <= last && entry !== other.log[i]))
        return { invariant: 'the logs of all nodes match', detail: `${node} and ${other.node} differ by ${log[last]}` }
    }
    // This looks one power cut and one election beyond the budget of the scenario.
    const lacked = committed.find((entry, i) => disk[i] !== entry)
    const votes = all.filter((other) => voters.includes(other.node) && !isNewer(other.disk, disk))
    // An election that counts the vote of a node in doubt needs one more voter (docs/guarantees.md).
    const count = votes.length - (votes.some(({ isInDoubt }) => isInDoubt) ? 1 : 0)
    if (lacked !== undefined && 2 * count > voters.length) {
      const detail = `if all nodes crashed now, ${votes.map((one) => one.node)} could elect ${node} without ${lacked}`
      return { invariant: 'a committed entry survives a power cut', detail }
    }
  }
  return null
}

/** §5.4.1 of the paper. */
function isNewer(log: readonly string[], other: readonly string[]): boolean {
  return (termOf(log.at(-1)) - termOf(other.at(-1)) || log.length - other.length) > 0
}

function termOf(entry: string | undefined): number {
  return Number(entry?.match(/\/t(\d+)/)?.[1] ?? 0)
}
