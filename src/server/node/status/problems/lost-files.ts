// Reports files of a member's data directory that another program has deleted, replaced or shortened.

import type { DiskStatus, NodeStatus } from '../../contract.ts'
import { critical, type FoundProblem, warning } from '../../shared/problem.ts'

const findProgram = 'Find that program, such as a cleaning script or logrotate, and keep it out of the data directory.'

export function accidentProblems(id: string, disk: DiskStatus, status: NodeStatus): readonly FoundProblem[] {
  const { lostFile, putBackFile } = disk
  if (lostFile === undefined) {
    if (putBackFile === undefined) return []
    const what = `Another program has deleted or replaced ${putBackFile} on ${id}. The node has put it back.`
    return [warning('file-put-back', what, `${findProgram} This warning ends after a day.`)]
  }
  const isDestroyed = lostFile.cause !== 'not-copied'
  const what = isDestroyed
    ? `Another program has destroyed ${lostFile.path} on ${id}.`
    : `Another program has deleted or replaced ${lostFile.path} on ${id}, and the node cannot copy it back.`
  const next = isDestroyed
    ? remedyFor(id, status)
    : `Do not stop ${id}, which still holds the file open. Its log says why the copy fails. If the disk is full, free some space, and the node continues within a minute. If the copy keeps failing: ${remedyFor(id, status)}`
  const problem = id === status.id ? critical : warning
  return [problem('file-lost', what, `${next} ${findProgram}`, ['storage'])]
}

function remedyFor(id: string, status: NodeStatus): string {
  if (othersHaveEverything(status))
    return `Wait a minute, because the other members may not have noticed the same accident yet. If this advice then still stands, stop ${id}, run \`raft-sidecar reset\` there, and start it.`
  return 'Stop no node, because its memory may be the last copy. Run `raft-sidecar snapshot FILE` on every member, and restore the backup with the highest entry. Commands that no listener and no snapshot has may be lost.'
}

/** Any majority of the voters has every committed entry, so one with working disks can go on alone. */
function othersHaveEverything({ members, leader, disk: own }: NodeStatus): boolean {
  const voters = members.filter(({ role }) => role === 'voter')
  const well = voters.filter(({ self, reachable, report }) => {
    const disk = self ? own : report?.disk
    return reachable && disk !== undefined && !disk.isFull && !disk.isStalled
  })
  return leader !== null && well.length > voters.length / 2
}
