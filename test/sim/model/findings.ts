// What models and clients report: broken rules, and the situations that a history has reached. A check proves nothing
// unless its situation occurs, so a test demands each of them.

export const sessionSituations = [
  'version raised from 5',
  'transaction applied',
  'condition failed',
  'stale fencing token refused',
  'store full',
  'key expired',
  'key extended',
  'key ended with its session',
  'silent member lost its sessions',
  'member returned while its sessions were ending',
  'session ended by its node',
  'session resumed with a lock',
  'session resumed with a job',
  'ping answered',
  'connection of a remote client broken',
  'lock passed on',
  'lock lost in doubt',
  'lock revoked',
  'lock freed by its node',
  'due command',
  'due job',
  'due times missed',
  'schedule deleted',
  'job done',
  'job failed',
  'job released',
  'job lost',
  'job timed-out',
  'job cancelled',
  'job retried by hand',
  'pause ended by hand',
  'finish repeated',
  'stale finish refused',
  'job waited for its group',
  'slots used up',
  'concurrency used up',
  'rate used up',
  'finish used the reserve',
  'finish refused beyond the reserve',
  'failure left no record on a full store',
  'full disk written into the log',
  'maxRun did not count',
  'kept outcome accepted',
  'sound job lost beside a crashing one',
  'silent session passed over',
  'silent session heard again',
  'job that was lost twice waited',
  'retry avoided the worker that failed it',
  'job waited for a handler to stop',
  'place freed by its worker',
  'kept id added again',
  'kept ids freed',
  'pauses of a queue ended',
  'one-time schedule set to a time that has run',
  'long result forgotten',
  'numbered request repeated',
  'numbered batch',
  'late copy refused',
  'snapshot with locks and jobs installed',
] as const

export const fleetSituations = [
  'member left in order',
  'leader gave up its vote',
  'lost voter stood by',
  'snapshot relayed',
  'departed member returned',
  'lost member left the list',
  'six of nine machines lost',
  'fleet scaled in to three',
] as const

export const situations = [...sessionSituations, ...fleetSituations, 'majority lost its data'] as const

export type Situation = (typeof situations)[number]
export type SituationCounts = Partial<Record<Situation, number>>

export interface Findings {
  violated(invariant: string, message: string): void
  reached(situation: Situation): void
}
