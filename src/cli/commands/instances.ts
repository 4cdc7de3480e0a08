// Words for the instances of the application.

import type { Status } from '../../js/client/client.ts'

type Machine = NonNullable<Status['machine']>
type OldRules = NonNullable<Machine['oldRules']>

/** Whether any instance knows another version than the one in force. */
export function versionsDiffer({ machine, members }: Status): boolean {
  const inForce = machine?.version
  return inForce !== undefined && members.some(({ report }) => (report?.instance?.knownVersion ?? inForce) !== inForce)
}

/** Whether the code for versions before this one may be deleted, as a part of a sentence. */
export function oldRulesOf(version: number, { mayBeDeleted, neededBy }: OldRules): string {
  if (mayBeDeleted) return `may be deleted: every member has a snapshot of version ${version}`
  if (neededBy.length === 0) return 'keep them until the log is first compacted: a new member would replay all of it'
  const members = neededBy.length > 5 ? `${neededBy.length} members` : neededBy.join(', ')
  return `keep them: no snapshot of version ${version} is known on ${members}`
}

/** What is known about the results of this node's instance, as a part of a sentence. */
export function comparisonOf({ id, members }: Status, machine: Machine): string {
  const own = members.find(({ self }) => self)?.report?.instance
  if (own === undefined) return 'nothing is compared while this node is not a member'
  // Later results may be equal again, so `sharedIndex` alone would hide a difference.
  const finding = machine.findings.find(({ member }) => member === id)
  if (finding?.copiedFrom !== undefined) return `this one has inherited the finding of ${finding.copiedFrom}`
  if (finding?.by === 'digests') return `the state of this one differs at entry ${finding.index}`
  const differing = finding ?? own.pastDifference
  if (differing !== null) return `this one differs at command ${differing.index}`
  if (own.digestDiffersAt !== undefined) return `a replay has changed the digest at entry ${own.digestDiffersAt}`
  switch (own.comparison) {
    case 'off':
      return 'nothing is compared: COMPARE_APPLICATIONS is false'
    case 'failed':
      return "nothing is compared after a bug: see this node's log"
    case 'skipped':
      return 'not compared: this one has applied a skipped command'
    case 'only-null':
      return 'nothing is compared, because all results are null'
    case 'no-results':
      return 'no result to compare since this node started'
    case 'on':
      if (members.length === 1) return 'the only instance is compared with its replays'
      return own.sharedIndex === 0
        ? 'no result is compared with a majority yet'
        : `results compared through command ${own.sharedIndex}`
    default:
      return own.comparison satisfies never
  }
}
