// All that the instances of a machine agree on.

import { copyState } from './drafts/copy.ts'
import { Outbox } from './outbox.ts'
import { Timers } from './timers.ts'

export interface Contents {
  /** The version in force, and the names of its commands. */
  version: number
  names: ReadonlySet<string>
  /** The log decides this, and never takes it back. The option `atomic` only proposes it. */
  isAtomic: boolean
  /** Counts the calls of `random`. */
  draws: number
  state: object
  readonly timers: Timers
  readonly outboxes: Map<string, Outbox>
  /** The count at which a new outbox starts. It is above every mark of a freed outbox, so no such mark fits again. */
  firstCount: number
}

type Head = Pick<Contents, 'version' | 'isAtomic' | 'draws'> & { readonly names: Iterable<string> }

export function newContents({ version, names, isAtomic, draws }: Head, state: object): Contents {
  return {
    version,
    names: new Set(names),
    isAtomic,
    draws,
    state,
    timers: new Timers(),
    outboxes: new Map(),
    firstCount: 0,
  }
}

/** No timer waits for an empty outbox, so nothing else refers to it. */
export function freeEmptyOutboxes(contents: Contents): void {
  for (const [queue, { jobs, start }] of contents.outboxes) {
    if (jobs.length > 0) continue
    contents.outboxes.delete(queue)
    contents.firstCount = Math.max(contents.firstCount, start.count + 1)
  }
}

/** A copy of all that can make an upgrade fail. It has no timers. */
export function copyContents(contents: Readonly<Contents>): Contents {
  const copy = newContents(contents, copyState(contents.state))
  for (const [queue, { jobs }] of contents.outboxes) {
    const outbox = new Outbox()
    for (const { text } of jobs) outbox.add(text)
    copy.outboxes.set(queue, outbox)
  }
  return copy
}
