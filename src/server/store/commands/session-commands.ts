// The commands for sessions, and for the locks that sessions hold.

import { isIndex } from '../../json/json.ts'
import { either, flag, listOf, object, oneOf, optional, orNull } from '../shape.ts'
import { name } from './fields.ts'
import { limits } from './limits.ts'

export const SessionCommand = either(
  /** See Session. */
  object({
    op: oneOf('open-session'),
    session: name,
    member: name,
    run: isIndex,
    beginning: isIndex,
    label: orNull(name),
  }),
  object({ op: oneOf('resume-session'), session: name, run: isIndex }),
  /**
   * `isOrderly`: its jobs are released, so they lose no attempt. A node that decides this itself names its run. See
   * Session for `isDead`.
   */
  object({ op: oneOf('end-session'), session: name, isOrderly: flag, run: optional(isIndex), isDead: optional(flag) }),
  /** Ends all sessions of a member that the leader does not hear. */
  object({ op: oneOf('end-member'), member: name }),
  /** A silent session keeps what it has, and gets no further jobs. */
  object({ op: oneOf('silence'), sessions: listOf(name, limits.sessions), isSilent: flag }),

  /** See Claim. Without `waits`, the command is refused when the lock is held. */
  object({ op: oneOf('lock'), lock: name, session: name, claim: name, waits: flag }),
  /** A node that decides this itself names its run and the token, so that a late copy frees nothing else. */
  object({
    op: oneOf('unlock'),
    lock: name,
    session: name,
    claim: name,
    run: optional(isIndex),
    token: optional(isIndex),
  }),
  object({ op: oneOf('revoke'), lock: name }),
)
