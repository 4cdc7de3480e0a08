// What the background work of an instance needs.

import type { Client } from '../client/client.ts'
import type { Replica } from './replica.ts'
import type { Rules } from './rules.ts'

export interface MachineParts {
  readonly rules: Rules
  readonly client: Client
  readonly replica: Replica
  readonly isLeader: () => boolean
  /** Resolves when this instance has every command that was committed before the call. */
  readonly catchUp: () => Promise<void>
  readonly report: (error: unknown) => void
}

/**
 * The leader's instance runs timers and moves jobs. It may be stopped or stuck, so the others do work that has waited
 * for this time. Work that is done twice has no second effect.
 */
export const takeOverMs = 3000
