// The backups of the cluster as the status shows them: with ages instead of times.

import { since } from '../../../common/cluster-version.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { BackupsStatus } from '../contract.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'beginning' | 'members' | 'store', 'storage'>

export function describeBackups(core: Uses, unixMs: number): BackupsStatus {
  const { store, options } = core
  const { newest, lastFailure, failing, maxAgeMs, copies = [] } = store.backups
  function aged<Report extends { readonly atMs: number }>({ atMs, ...rest }: Report) {
    return { ageMs: Math.max(Math.round(unixMs - atMs), 0), ...rest }
  }
  const earliest = earliestRestore(core, options.storage.pastBaseIndex)
  // A copy counts only for the data directory that has reported it. After a restore, every member has a new one.
  const current = copies.flatMap(({ atMs, member }) =>
    core.members.some(({ id }) => id === member) ? [{ atMs, member: nodeName(member) }] : [],
  )
  const knowsCopies = maxAgeMs !== null && store.version >= since.backupCopies
  return {
    newest: newest && aged(newest),
    lastFailure: lastFailure && aged(lastFailure),
    // Leave out old backup failures, because the machine that reported them may be gone. If no machine tries any more,
    // the age of the newest backup reveals that.
    failing: failing
      .map(aged)
      .filter(({ ageMs }) => ageMs <= (maxAgeMs ?? 0))
      .reverse(),
    maxAgeMs,
    earliestRestore: earliest,
    logLackedRoom:
      earliest === null && options.storage.pastLackedRoom && earliestRestore(core, core.beginning.index) !== null,
    copies: knowsCopies ? current.map(aged).filter(({ ageMs }) => ageMs <= maxAgeMs) : null,
  }
}

/**
 * Returns the oldest backup from which `restore --until` can replay a log that begins after `baseIndex`, or null. A
 * restored cluster's log begins after all backups of the old cluster, so they do not count.
 */
function earliestRestore({ store, options, members }: Uses, baseIndex: number): BackupsStatus['earliestRestore'] {
  const from = Math.max(baseIndex, store.erasureIndex)
  const usable = (store.backups.kept ?? []).filter(({ index }) => from <= index && index <= store.appliedIndex)
  const own = nodeName(options.id)
  const names = new Set(members.map(({ id }) => nodeName(id)))
  // Prefer this member's backups, which a restore on this machine can find. Ignore the backups of former members, which
  // may be gone with their machines.
  const backup = usable.find(({ member }) => member === own) ?? usable.find(({ member }) => names.has(member))
  // Name the time at which the backup was reported: it is after the backup's last entry, so a restore can reach it.
  return backup ? { time: new Date(backup.atMs).toISOString(), index: backup.index, member: backup.member } : null
}
