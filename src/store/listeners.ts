// What the cluster must know about listeners even when their members are down, or when a snapshot has replaced the log.

import { isIndex } from '../json/json.ts'
import { listOf, object, oneOf, text, type ValueOf } from './shape.ts'

const fields = {
  /** The members that have a listener. Every node keeps the log for them. */
  members: listOf(text(1, 200), 200),
  /** The newest command of the application, or 0. After a snapshot, it is `after` in the next request. */
  lastCommand: isIndex,
}

export const ListenerRecord = object(fields)
export type ListenerRecord = ValueOf<typeof ListenerRecord>

/**
 * The store counts commands only from `since.listeners` on, because earlier snapshots lack that index. So the leader
 * adds the newest command that a listener has got.
 */
export const ListenersCommand = object({ op: oneOf('listeners'), ...fields })
export type ListenersCommand = ValueOf<typeof ListenersCommand>
