// Finds problems with a node's disk, log and store.

import type { DiskStatus, NodeStatus } from '../../contract.ts'
import { isNearlyFull } from '../../disk/disk-watch.ts'
import { critical, type FoundProblem, list, plural, sentence, startIfStopped, warning } from '../../shared/problem.ts'
import { accidentProblems } from './lost-files.ts'

/** A disk counts as slow when a durable write takes longer than this. Even an old disk needs only about 20 ms. */
const maxSyncMs = 100
/**
 * A node whose store lags by more than this counts as catching up: the cluster would wait for it if another node
 * stopped. A healthy store lags by milliseconds.
 */
const maxStoreLagMs = 3_000
const whereToFree = 'If backups are on that disk, move the older ones to another. `df -h` shows the disks.'

/**
 * Returns the disk problems of this node or another member. With `isNeeded` (that node leads, or no leader is known), a
 * full or stalled disk is critical.
 */
export function diskProblems(
  { id, disk, isNeeded }: { readonly id: string; readonly disk: DiskStatus; readonly isNeeded: boolean },
  status: NodeStatus,
): readonly FoundProblem[] {
  const { isFull, isStalled, syncMs, room } = disk
  const serious = (name: 'disk-full' | 'disk-stalled', what: string, next: string | null): FoundProblem => {
    if (isNeeded) return critical(name, what, next, ['storage'])
    return warning(name, othersWrite(status) ? `${what} Writes succeed, because another node leads.` : what, next, [
      'storage',
    ])
  }
  const accidents = accidentProblems(id, disk, status)
  if (disk.lostFile !== undefined)
    return [...accidents, serious('disk-stalled', `${id} completes no writes, because it has lost a file.`, null)]
  if (isFull) {
    const next = `Free some space, and the node continues automatically. ${whereToFree}`
    return [
      ...accidents,
      serious(
        'disk-full',
        `The disk of ${id} is full${isNeeded ? ', so it accepts no new keys, jobs or commands' : ''}.`,
        next,
      ),
    ]
  }
  const problems = [...accidents]
  if (isStalled) {
    const next = 'To see its errors, run `journalctl -k -n 20`.'
    problems.push(serious('disk-stalled', `The disk of ${id} does not complete its writes.`, next))
  } else if (syncMs !== null && syncMs > maxSyncMs) {
    const what = `The disk of ${id} is slow: it takes more than ${maxSyncMs} ms to make a write durable.`
    problems.push(warning('disk-slow', what, 'To see which programs use it, run `iotop -o`.'))
  }
  if (isNearlyFull(room)) {
    const what = `The disk of ${id} is nearly full. When it is full, ${id} accepts no new keys, jobs or commands.`
    problems.push(warning('disk-nearly-full', what, `Free some space. ${whereToFree}`))
  }
  return problems
}

/** Whether the leader and a majority of the voters can write to their disks, as far as this node knows. */
function othersWrite({ members, leader, disk: own }: NodeStatus): boolean {
  const voters = members.filter(({ role }) => role === 'voter')
  const writing = voters.filter(({ self, reachable, report }) => {
    const disk = self ? own : report?.disk
    return reachable && !disk?.isFull && !disk?.isStalled
  })
  return writing.length > voters.length / 2 && writing.some(({ id }) => id === leader?.id)
}

/** Returns warnings when this node's log or store is still catching up, or when its log cannot be compacted. */
export function logProblems(status: NodeStatus): readonly FoundProblem[] {
  const { id, leader, members, storeIndex, commitIndex, storeLagMs, compactionBlocked } = status
  const problems: FoundProblem[] = []
  const wait = 'To wait for it, run `raft-sidecar status --wait`.'
  const own = members.find((member) => member.self)
  // Judge the lag by time, not by index. Under load, a follower's store is nearly always a few entries behind.
  const isBehind = storeLagMs === null || storeLagMs > maxStoreLagMs
  if (isBehind && storeIndex < commitIndex) {
    const what = `The store is loading: it has applied ${storeIndex} of ${commitIndex} entries.`
    problems.push(warning('store-loading', what, wait, ['caught-up']))
  } else if (isBehind && leader !== null) {
    const what = `${id} is catching up with ${leader.self ? 'the cluster' : leader.id}${describeMissingData(own)}.`
    problems.push(warning('catching-up', what, wait, ['caught-up']))
  } else if (status.unmetVoters !== undefined) {
    const what = `${id} has started, but is not connected with ${list(status.unmetVoters)} yet. Stopping another node now could stop all writes.`
    const next = `If an address has changed, a name server may still have the old one. ${wait}`
    problems.push(warning('catching-up', what, next, ['caught-up']))
  } else if (leader !== null && own?.role === 'joining')
    problems.push(
      warning('catching-up', `${id} has joined the cluster, but the leader has not given it a role yet.`, wait, [
        'caught-up',
      ]),
    )
  if (compactionBlocked !== null) {
    // Add advice only to a reason of one sentence. A longer `compactionBlocked` already ends with its own advice.
    const start = status.application?.blocked && !status.application.isRunning ? `${startIfStopped} ` : ''
    const next = compactionBlocked.includes('. ') ? null : `${start}To try it now, run \`raft-sidecar snapshot\`.`
    problems.push(warning('log-grows', `The log grows. ${sentence(compactionBlocked)}`, next))
  }
  return problems
}

/** Returns a clause that says how much of the log or snapshot this node still lacks. Empty when none or unknown. */
function describeMissingData(own: NodeStatus['members'][number] | undefined): string {
  const { snapshotPercent = null, lag = null, matchIndex = null } = own ?? {}
  if (snapshotPercent !== null) return `: it has ${snapshotPercent} % of the snapshot that it needs`
  // A new leader assumes that a member has nothing until the member has answered it.
  if (matchIndex === 0) return ''
  return lag === null || lag === 0 ? '' : `: its log lacks ${plural(lag, 'entry', 'entries')}`
}
