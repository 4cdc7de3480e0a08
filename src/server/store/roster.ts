// What the cluster must know about members that are lost, also after all other nodes have restarted.

import { isIndex } from '../json/json.ts'
import { listOf, object, oneOf, orNull, text, type ValueOf } from './shape.ts'

const memberId = text(1, 200)

const fields = {
  /** The members that stay listed while they are lost. */
  permanent: listOf(memberId, 200),
  /** The lost members that had a listener, including those that have departed since. */
  lostListeners: listOf(object({ id: memberId, departedAtMs: orNull(isIndex) }), 300),
}

export const RosterRecord = object(fields)
export type RosterRecord = ValueOf<typeof RosterRecord>

export const RosterCommand = object({ op: oneOf('roster'), ...fields })
export type RosterCommand = ValueOf<typeof RosterCommand>

export const noRoster: RosterRecord = { permanent: [], lostListeners: [] }
