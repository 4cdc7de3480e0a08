// What src/cli/cluster/observe/ would report about a machine of the model.

import { hasHooks } from '../../../../src/cli/cluster/file.ts'
import type { ReportOptions } from '../../../../src/cli/cluster/observe/inspect.ts'
import type { RunningNode, ServiceReport } from '../../../../src/cli/cluster/observe/report.ts'
import type { Log, Machine } from './machine.ts'
import type { World } from './world.ts'

export function reportOf(world: World, machine: Machine, { readsOld, dials }: ReportOptions): ServiceReport {
  const { installed, managed, process, application, backup, isMounted, isHalfReplaced } = machine
  const { settings, secrets, handedToken, afterBackup, backupLog, isEnabled, awaited, isRestarted, hold } = machine
  const data = isMounted && !isHalfReplaced ? machine.data : null
  const dialled = dials ? [...dials, ...(data?.members ?? [])] : []
  return {
    version: 1,
    installed,
    releases: process && data ? { [machine.id]: process.deb.release } : {},
    settings,
    secrets,
    handedToken,
    afterBackup,
    backupLog,
    isEnabled,
    awaited,
    isRestarted,
    hold,
    holdKind: machine.holdKind,
    firstTry: machine.firstTry,
    setUp: !machine.id ? 'none' : managed === null ? 'by-hand' : managed === installed?.build ? 'done' : 'unfinished',
    applications: application ? [{ unit: 'app.service', secrets: [application.token, ...application.secrets] }] : [],
    hasOtherServices: false,
    defaultStoreBytes: 2 ** 28,
    state: process ? 'running' : machine.wasRemoved ? 'removed' : 'stopped',
    needsRestart: machine.isOutdated,
    missingDisk: isMounted ? null : '/data',
    files: !isMounted
      ? 'none'
      : isHalfReplaced
        ? 'half-replaced'
        : data
          ? 'data'
          : machine.isJoinOnly
            ? 'join-only'
            : 'none',
    data: data && machine.leader ? { ...data, timestamp: null } : data,
    old: isMounted && (readsOld || !data) ? [...machine.old] : [],
    ...(backup && { lastBackup: { time: '2030-01-01T08:00:00Z', index: backup.last.index } }),
    backups: !backup ? 'none' : data && backup.last.index >= data.after ? 'current' : 'earlier',
    node: process && data && nodeOf(world, machine, data),
    diagnosis: process ? 'It runs.' : 'The node does not run.',
    problems: [],
    listening: dialled.filter(({ peerAddress }) => world.at(peerAddress).process).map(({ id }) => id),
  }
}

function nodeOf(world: World, machine: Machine, data: Log): RunningNode {
  const { leader, process, application } = machine
  const reachable = world.machines
    .filter((each) => each.data && each.isIn(data) && each.connectsTo(machine))
    .map(({ id }) => id)
  return {
    role: leader === machine ? 'leader' : 'follower',
    hasLeader: leader !== null,
    acceptsWrites: leader !== null,
    clusterVersion: data.clusterVersion,
    storeBytes: 2 ** 24,
    reachable,
    permanent: reachable,
    application: !hasHooks(process?.settings ?? {}) ? 'none' : application && leader ? 'answers' : 'silent',
    isForked: false,
    hasExpiredCertificate: false,
  }
}
