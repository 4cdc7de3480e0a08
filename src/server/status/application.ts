// The application and its instances.

import { Type } from 'typebox'
import { arrayOf, nullable, onWire, type View } from './fields.ts'

export const ApplicationOrNone = nullable(
  Type.Object({
    appliedIndex: Type.Integer({ description: 'The application has applied every command through this index' }),
    lagMs: nullable(Type.Number(), 'Age of its state; null until it has caught up once'),
    unanswered: Type.Union(
      [
        Type.Object({
          index: nullable(Type.Integer(), 'The first command in the request, if any'),
          forMs: Type.Number(),
        }),
        Type.Null(),
      ],
      { description: 'The request that it has not answered yet' },
    ),
    blocked: nullable(Type.String(), 'Why no commands are delivered'),
    isStarving: Type.Optional(
      Type.Literal(true, { description: 'Present for 30 s after a proposal has timed out because it did not answer' }),
    ),
    stopsAt: Type.Optional(
      Type.Integer({
        description: 'The command that has failed or hung alone, until it passes. It need not be the cause',
      }),
    ),
    hasSeen: Type.Optional(
      Type.Literal(true, { description: 'The application is known to have seen the command at `stopsAt`' }),
    ),
    isRunning: Type.Optional(
      Type.Literal(true, { description: 'TLS or a rate limit blocks delivery, so its server runs' }),
    ),
    warning: nullable(Type.String(), 'What the application lacks to be operated safely'),
    rejected: nullable(
      Type.Object({ index: Type.Integer(), reason: Type.String() }),
      'The command that the application rejects, so that delivery stops before it',
    ),
  }),
)
export type ApplicationStatus = NonNullable<View<typeof ApplicationOrNone>>

export const RepairStatus = Type.Object({
  member: Type.String(),
  from: Type.String({ description: 'The member whose state it gets' }),
  index: Type.Integer({ description: 'The entry that began the repair' }),
  state: Type.Enum(['running', 'done', 'failed']),
  detail: nullable(
    Type.String(),
    'When it is done: the file on that member with the replaced state. When it has failed: why',
  ),
})
export type RepairStatus = View<typeof RepairStatus>

const FindingStatus = Type.Object({
  member: Type.String(),
  by: Type.Enum(['results', 'digests']),
  index: Type.Integer({ description: 'The first command whose results differ, or the entry at which digests differ' }),
  others: arrayOf(Type.String(), 'The members whose instances differ from this one'),
  isOutvoted: Type.Boolean({ description: 'Whether a majority of the voters agrees on something else' }),
  isDeterministic: Type.Boolean(),
  isSetAside: Type.Boolean({ description: 'Its sidecar refuses commands, barriers and backups' }),
  copiedFrom: Type.Optional(
    Type.String({ description: 'It was restored from a snapshot of this member, and has inherited the finding' }),
  ),
  facesCopies: Type.Optional(
    Type.Boolean({ description: 'Some of the other side were not counted, because they are copies' }),
  ),
})
export type FindingStatus = View<typeof FindingStatus>

const FailedCommand = Type.Object({ index: Type.Integer(), command: Type.String(), message: Type.String() })

export const MachineStatus = Type.Object(
  {
    isAvailable: Type.Boolean({ description: 'False while the cluster version is too low for this node' }),
    version: Type.Integer({ description: 'The version of its rules that is in force' }),
    newestVersion: Type.Integer({ description: 'The newest version that any instance knows' }),
    heldBackBy: arrayOf(
      Type.Object({
        id: Type.String(),
        reason: Type.Enum([
          'older',
          'not-answering',
          'unreachable',
          'no-application',
          'rehearsing',
          'rehearsal-failed',
        ]),
      }),
      'The members that keep `newestVersion` from coming into force',
    ),
    findings: arrayOf(FindingStatus, 'The instances that differ from others'),
    repairs: arrayOf(RepairStatus, 'The newest repair of each member that had one'),
    clearedIndex: Type.Optional(
      Type.Integer({
        description: 'The entry at which a repair, an acceptance or equal digests last ended a difference',
      }),
    ),
    oldRules: Type.Optional(
      Type.Object(
        {
          mayBeDeleted: Type.Boolean({
            description: 'No member needs them, and a new member would begin with a snapshot',
          }),
          neededBy: arrayOf(Type.String(), 'The members that are not known to have a snapshot after the upgrade'),
        },
        {
          description: 'The rules before `version`. Missing unless `defineMachine` has reported an upgrade',
        },
      ),
    ),
    failedCommands: Type.Optional(
      arrayOf(FailedCommand, 'With `defineMachine`: the newest calls that have thrown within a day, oldest first'),
    ),
  },
  { description: 'The application on all members. Missing without an application' },
)
export type MachineStatus = View<typeof MachineStatus>
export type VersionHolder = MachineStatus['heldBackBy'][number]
export type OldRules = NonNullable<MachineStatus['oldRules']>

const versions = { minimum: 1, maximum: 2 ** 31 - 1 }
/** The leader copies these ids into the log, so they have the limits of the store. */
const MemberIds = onWire(
  { maxItems: 200 },
  arrayOf(onWire({ minLength: 1, maxLength: 200 }, Type.String()), 'Ids in the log'),
)

export const InstanceReport = Type.Object(
  {
    machine: nullable(
      Type.Object({ version: onWire(versions, Type.Integer()), deterministic: Type.Boolean(), digest: Type.Boolean() }),
      'How the instance describes itself; null when it does not',
    ),
    machineProblem: nullable(Type.String(), 'What is wrong with that description'),
    knownVersion: nullable(
      onWire(versions, Type.Integer()),
      'The newest version that it knows; null while it gives no valid answer',
    ),
    refusesSnapshot: Type.Optional(Type.Boolean({ description: 'The last attempt to restore it has failed' })),
    comparison: Type.Enum(['on', 'no-results', 'only-null', 'off', 'failed', 'skipped'], {
      description:
        'no-results and only-null: nothing has been compared since the node started. failed: a bug has ended it. skipped: the state holds a skipped command',
    }),
    sharedIndex: Type.Integer({ description: 'The last command whose result it shares with a majority, or 0' }),
    pastDifference: nullable(
      Type.Object({
        index: Type.Integer(),
        isStopped: Type.Boolean(),
        earlierIndex: Type.Optional(
          Type.Integer({ description: 'With a stop: an earlier command that differed, and only caused a warning' }),
        ),
      }),
      'The command that it answered differently on a replay, and whether it gets no more commands',
    ),
    digestDiffersAt: Type.Optional(
      Type.Integer({ description: 'The entry at which a replay has given another digest than before' }),
    ),
    dissent: nullable(
      Type.Object({
        index: Type.Integer(),
        others: MemberIds,
        isOutvoted: Type.Boolean(),
      }),
      'A difference that the member has found. The leader turns it into a finding',
    ),
    digest: nullable(
      Type.Object({
        index: Type.Integer(),
        version: onWire(versions, Type.Integer()),
        digest: nullable(Type.Integer(), 'Hash of its digest; null when it gave none'),
        problem: nullable(Type.String()),
      }),
      'Its answer to the last request for digests',
    ),
    repair: nullable(
      // `waiting`: the state is saved, but not yet replaced. `detail` is the saved file, or the reason for the failure.
      Type.Object({ index: Type.Integer(), step: Type.Enum(['waiting', 'done', 'failed']), detail: Type.String() }),
      'How far its newest repair has come',
    ),
    rehearsal: Type.Optional(
      Type.Object(
        { error: nullable(Type.String(), 'Null until it has failed') },
        { description: 'The upgrade to its release has not passed the rehearsal' },
      ),
    ),
    snapshotVersion: Type.Optional(
      Type.Integer({ description: 'The state in the newest snapshot has at least this version' }),
    ),
    hasWholeLog: Type.Optional(
      Type.Boolean({ description: 'A new member would get all commands from this one, instead of a snapshot' }),
    ),
    failedTimers: Type.Optional(
      Type.Object({ count: Type.Integer(), last: FailedCommand }, { description: 'Timers that have thrown' }),
    ),
    usage: Type.Optional(
      Type.Object(
        {
          queues: Type.Integer(),
          outboxJobs: Type.Integer(),
          outboxBytes: Type.Integer(),
          stateBytes: Type.Integer(),
          entries: Type.Integer(),
        },
        { description: 'How much of its limits a state machine uses' },
      ),
    ),
    stuckOutboxes: Type.Optional(
      onWire(
        { maxItems: 20 },
        arrayOf(
          Type.Object({ queue: Type.String(), jobs: Type.Integer(), message: Type.String() }),
          'The outboxes that no job leaves',
        ),
      ),
    ),
  },
  { description: 'The instance of the application beside the member. Missing without one' },
)
export type InstanceReport = View<typeof InstanceReport>
export type ComparisonState = InstanceReport['comparison']
export type Capabilities = NonNullable<InstanceReport['machine']>
export type InstanceDigest = NonNullable<InstanceReport['digest']>
export type RepairProgress = NonNullable<InstanceReport['repair']>
export type PastDifference = NonNullable<InstanceReport['pastDifference']>
export type Dissent = NonNullable<InstanceReport['dissent']>
