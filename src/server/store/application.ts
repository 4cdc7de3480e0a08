// What the log says about the application: the version of its rules at each index, and the instances that differ from
// the others or are being repaired. The leader decides what these records say, in node/application/findings.ts. The
// store itself only passes a finding on to a new copy.

import { isIndex } from '../json/json.ts'
import { name } from './commands/fields.ts'
import type { Now } from './entry-context.ts'
import { either, flag, integer, listOf, object, oneOf, optional, orNull, text, tuple, type ValueOf } from './shape.ts'

const version = integer(1, 2 ** 31 - 1)
/** More than the members of a cluster, together with those that have departed. */
const maxInstances = 1000
export const maxDetailLength = 1000

/** An instance has answered differently from other instances, or has another state. */
const Finding = object({
  by: oneOf('results', 'digests'),
  /** The first command whose results differ, or the entry at which the digests differ. */
  index: isIndex,
  /** The members whose instances differ from this one. */
  others: listOf(name, maxInstances),
  /** Whether a majority of the voters agrees on something else. Otherwise it is unknown which side is right. */
  isOutvoted: flag,
  isDeterministic: flag,
  isSetAside: flag,
  /** The finding is inherited: the instance was restored from a snapshot of this member. */
  copiedFrom: optional(name),
  /** The other side has claimed a majority that may include copies. From then on, only named witnesses count. */
  facesCopies: optional(flag),
})
export type Finding = ValueOf<typeof Finding>

const RepairRecord = object({
  /** The entry that began the repair, and its cluster time. */
  index: isIndex,
  clusterTimeMs: isIndex,
  from: name,
  state: oneOf('running', 'done', 'failed'),
  /** When it is done, the file that holds the replaced state. When it has failed, the reason. */
  detail: orNull(text(0, maxDetailLength)),
})
export type RepairRecord = ValueOf<typeof RepairRecord>

/** An instance was restored from a snapshot that another member took. */
const Copy = object({
  /** The entry that recorded the copy. */
  index: isIndex,
  from: name,
  snapshotIndex: isIndex,
  /** Digests or an operator have confirmed the state since, so the instance no longer depends on its source. */
  isSettled: flag,
})

const AppInstance = object({
  member: name,
  /** Results of this instance through this index are not compared any more, because a finding about them has ended. */
  clearedIndex: isIndex,
  /** Only a digest after this index says something about this record. */
  changedIndex: isIndex,
  finding: orNull(Finding),
  /** The newest repair. */
  repair: orNull(RepairRecord),
  /** The newest copy. */
  copy: optional(Copy),
})
export type AppInstance = ValueOf<typeof AppInstance>

export const ApplicationCommand = either(
  object({ op: oneOf('application-version'), version }),
  /** Replaces all records of instances, unless another entry has changed them since this revision. */
  object({ op: oneOf('instances'), revision: isIndex, instances: listOf(AppInstance, maxInstances) }),
  object({ op: oneOf('repair'), member: name, from: name }),
  object({ op: oneOf('copy-instance'), member: name, from: name, snapshotIndex: isIndex }),
  /** Every instance is asked for the digest of its state at this entry. */
  object({ op: oneOf('compare-instances') }),
)
export type ApplicationCommand = ValueOf<typeof ApplicationCommand>

/** The version that is in force after the entry at this index. */
const Raise = tuple(isIndex, version)

export const ApplicationRecord = object({
  /** All of them stay, because an application without snapshots replays the whole log. */
  raises: listOf(Raise, Number.POSITIVE_INFINITY),
  /** Counts the changes of `instances`. */
  revision: isIndex,
  /** The newest `compare-instances` entry, or 0. */
  digestIndex: isIndex,
  instances: listOf(AppInstance, maxInstances),
})
export type ApplicationRecord = ValueOf<typeof ApplicationRecord>

export const noApplication: ApplicationRecord = { raises: [], revision: 0, digestIndex: 0, instances: [] }

/** Returns null when the command changes nothing. */
export function withCommand(
  before: ApplicationRecord,
  command: ApplicationCommand,
  now: Pick<Now, 'index' | 'clusterTimeMs'>,
): ApplicationRecord | null {
  const { index, clusterTimeMs } = now
  const revision = before.revision + 1
  switch (command.op) {
    case 'application-version':
      if (command.version <= versionAt(before, index)) return null
      return { ...before, raises: [...before.raises, [index, command.version]] }
    case 'instances':
      return command.revision === before.revision ? { ...before, revision, instances: command.instances } : null
    case 'repair': {
      const { member, from } = command
      const others = before.instances.filter((instance) => instance.member !== member)
      // A member takes no snapshots while it is repaired, so two such repairs would wait for each other.
      const isBusy = others.some(
        (other) => other.repair?.state === 'running' && (other.member === from || other.repair.from === member),
      )
      if (isBusy || others.length >= maxInstances) return null
      const repair = { index, clusterTimeMs, from, state: 'running', detail: null } as const
      return { ...before, revision, instances: [...others, { ...instanceOf(before, member), repair }] }
    }
    case 'copy-instance': {
      const { member, from, snapshotIndex } = command
      const others = before.instances.filter((instance) => instance.member !== member)
      if (others.length >= maxInstances) return null
      const own = instanceOf(before, member)
      const finding = findingOfCopy(own.finding, instanceOf(before, from))
      const changedIndex = finding === null ? own.changedIndex : index
      const copy = { index, from, snapshotIndex, isSettled: false }
      return { ...before, revision, instances: [...others, { ...own, changedIndex, finding, copy }] }
    }
    case 'compare-instances':
      return { ...before, digestIndex: index }
    default:
      return command satisfies never
  }
}

/** A copy takes over the finding of its source, unless it has a graver one, or has inherited this one already. */
export function findingOfCopy(own: Finding | null, { member, finding }: AppInstance): Finding | null {
  if (finding === null) return own
  const gravity = ({ isOutvoted, isSetAside }: Finding) => Number(isOutvoted) + Number(isSetAside)
  const isKept = own !== null && gravity(own) + Number(own.copiedFrom === member) > gravity(finding)
  return isKept ? own : { ...finding, copiedFrom: member }
}

/** The application version under which the command at this index runs. */
export function versionAt({ raises }: ApplicationRecord, index: number): number {
  return raises.findLast(([raisedAt]) => raisedAt <= index)?.[1] ?? 1
}

export function instanceOf({ instances }: Pick<ApplicationRecord, 'instances'>, member: string): AppInstance {
  const found = instances.find((instance) => instance.member === member)
  return found ?? { member, clearedIndex: 0, changedIndex: 0, finding: null, repair: null }
}

/** Whether the record of a snapshot can follow from a log that ends at this index. */
export function fitsLog({ raises, digestIndex }: ApplicationRecord, lastIndex: number): boolean {
  const rises = raises.every(([index, version], at) => {
    const [indexBefore, versionBefore] = raises[at - 1] ?? [0, 1]
    return index > indexBefore && index <= lastIndex && version > versionBefore
  })
  return rises && digestIndex <= lastIndex
}
