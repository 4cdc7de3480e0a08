// `cluster status`: what each machine holds, also while machines are down or hold no cluster.

import { cliExitCodes } from '../exit-codes.ts'
import type { Printed } from '../sidecar-call.ts'
import { columns } from '../terminal.ts'
import type { ServiceReport, Sightings } from './observe/report.ts'
import { hasReturned } from './plan/apply.ts'
import { listNames } from './plan/plan.ts'
import { dataCopies, dataHolders, guideAmong, recoveryChoices, releaseOf, type SeenMachine } from './plan/survey.ts'
import type { ClusterOutline } from './read-file.ts'

/** The machines that have reported, without the removed ones. */
export function reportingMachines({ machines }: ClusterOutline, seen: Sightings): readonly SeenMachine[] {
  return machines.flatMap(({ id, isRemoved }) => {
    const sighting = seen.get(id)
    return !isRemoved && sighting && 'report' in sighting ? [{ ...sighting.report, id }] : []
  })
}

export function clusterStatus(outline: ClusterOutline, seen: Sightings): Printed {
  const reporting = reportingMachines(outline, seen)
  const guide = guideAmong(reporting)
  const acceptsWrites = reporting.some(({ node }) => node?.acceptsWrites)
  const machines = outline.machines.map(({ id, isRemoved }) => {
    const sighting = seen.get(id)
    const report = sighting && 'report' in sighting ? sighting.report : null
    const state = report === null ? 'unreachable' : report.setUp === 'none' ? 'not set up' : report.state
    return {
      id,
      reachable: report !== null,
      removed: isRemoved,
      release: (report && releaseOf({ ...report, id })) ?? null,
      state: isRemoved && report === null ? 'removed' : state,
      role: report?.node?.role ?? null,
      cluster: report?.data?.cluster ?? null,
      last: report?.data?.last ?? null,
      files: report?.missingDisk ? 'no disk' : (report?.files ?? null),
      lastBackup: report?.lastBackup?.time ?? null,
      held: report?.hold ?? null,
      needsRestart: report?.needsRestart ?? false,
      diagnosis: sighting && 'error' in sighting ? sighting.error : (report?.diagnosis ?? null),
      problems: report?.problems ?? null,
      old: report?.old.map(({ name, cluster, last, timestamp }) => ({ name, cluster, last, timestamp })) ?? [],
    }
  })
  const rows = machines.map(({ id, removed, release, state, role, cluster, last, files, held }) => [
    id,
    release ?? '',
    held === null ? (role ?? (removed && state === 'stopped' ? 'removed' : state)) : 'held',
    cluster === null
      ? (files?.replace('join-only', 'none') ?? '')
      : `cluster ${cluster.slice(0, 8)}, entry ${last?.index}`,
    lastBackupOf(reporting.find((each) => each.id === id)),
  ])
  const holders = dataHolders(reporting)
  const returned = holders.filter((machine) => hasReturned(machine, holders))
  const clusters = new Set(holders.filter((machine) => !returned.includes(machine)).map(({ data }) => data.cluster))
  const current = clusters.size === 1 ? [...clusters] : []
  const earlier = recoveryChoices(dataCopies(reporting).filter(({ cluster }) => !current.includes(cluster)))
  const unlisted =
    guide?.data.members.filter(({ id }) => !machines.some((each) => each.id === id && !each.removed)) ?? []
  const silent = reporting.filter(({ node }) => node?.hasLeader && node.application === 'silent')
  const but = silent.length > 0 ? `, but the application is not ready on ${listNames(silent)}` : ''
  const verdict = acceptsWrites ? `accepts writes${but}` : 'ACCEPTS NO WRITES on the machines that answer'
  const headline =
    reporting.length === 0
      ? `The state of cluster ${outline.name} is UNKNOWN, because no machine has reported.`
      : `Cluster ${outline.name} ${verdict}.`
  // A machine that has only refused the login may be part of a healthy majority.
  const isAnyUnseen = [...seen.values()].some((sighting) => 'error' in sighting && sighting.answers)
  const gone = machines.filter(({ state }) => state === 'unreachable').map(({ id }) => id)
  const paragraphs = [
    `${headline}${clusters.size > 1 ? ' THE MACHINES HOLD DIFFERENT CLUSTERS.' : ''}`,
    columns([['MACHINE', 'RELEASE', 'NODE', 'DATA', 'LAST BACKUP'], ...rows]).join('\n'),
    diagnoses(outline, seen),
    unlisted.length > 0 && `Further members: ${unlisted.map(({ id }) => id).join(', ')}`,
    returned.length > 0 &&
      `The data on ${listNames(returned)} is from before a restore or a recovery. Run \`raft-sidecar cluster apply\`, which sets it aside.`,
    clusters.size === 0 &&
      reporting.length > 0 &&
      'No machine that answers has readable data. `raft-sidecar cluster apply --dry-run` says what you can do.',
    guide === undefined &&
      !isAnyUnseen &&
      clusters.size === 1 &&
      reporting.every(({ hold }) => hold === null) &&
      `Start the missing machines, and run \`raft-sidecar cluster apply\`. Only if the majority is lost permanently:\n  raft-sidecar cluster recover${gone.length > 0 ? ` --gone ${gone.join()}` : ''}`,
    earlier &&
      `${clusters.size === 1 ? 'Only to UNDO a restore or a recovery, which loses every write since' : 'To continue with one cluster, and lose the writes that it lacks'}:${earlier}`,
  ]
  const exitCode = acceptsWrites ? cliExitCodes.ok : cliExitCodes.refused
  return {
    json: { name: outline.name, acceptsWrites, machines },
    text: paragraphs.filter(Boolean).join('\n\n'),
    exitCode,
  }
}

function lastBackupOf(machine: SeenMachine | undefined): string {
  if (machine?.lastBackup === undefined) return machine?.backups === 'none' ? 'none' : ''
  const { time, index } = machine.lastBackup
  return index < (machine.data?.after ?? 0) ? `${time}, of an earlier cluster` : time
}

/** Every problem of every machine. Machines that say the same share a line. */
export function diagnoses({ name, machines }: ClusterOutline, seen: Sightings): string {
  const byText = new Map<string, readonly string[]>()
  for (const { id } of machines.filter(({ isRemoved }) => !isRemoved)) {
    const sighting = seen.get(id)
    if (sighting === undefined) continue
    const texts = new Set('error' in sighting ? [sighting.error] : findingsOf(name, sighting.report))
    if ('report' in sighting) for (const text of repeatsIn(sighting.report, seen)) texts.delete(text)
    for (const text of texts) byText.set(text, [...(byText.get(text) ?? []), id])
  }
  return [...byText].map(([text, ids]) => `${ids.join(', ')}: ${text}`).join('\n')
}

/** Returns what this machine says about the listener of another one, if that machine reports the problem itself. */
function repeatsIn({ problems }: ServiceReport, seen: Sightings): readonly string[] {
  return problems.flatMap(({ name, member, text }) => {
    const other = member === undefined ? undefined : seen.get(member)
    const own = other && 'report' in other ? other.report.problems : undefined
    const isRepeat = name.startsWith('listener-') && own?.some((each) => each.name === name && !each.member)
    return isRepeat ? [text] : []
  })
}

function findingsOf(name: string, report: ServiceReport): readonly string[] {
  const { missingDisk, hold, diagnosis, problems, needsRestart, backups, node } = report
  const stops = [
    missingDisk !== null && `No disk is mounted at ${missingDisk}.`,
    hold !== null && `Held by \`${hold}\`, which has not finished.`,
  ].filter(Boolean)
  return [
    ...(stops.length > 0 ? stops : [diagnosis]),
    ...problems.map(({ text }) => text),
    needsRestart && 'A change waits for a restart: run `raft-sidecar cluster apply`.',
    // A node with a leader lists such a failure among its problems, until a later copy has succeeded.
    backups === 'failed' &&
      !node?.hasLeader &&
      `The last hourly backup or its copy has failed. To see why, run there: journalctl --unit raft-sidecar-backup@${name}`,
    backups === 'unknown' && 'The backups cannot be read. Check their disk.',
  ].filter((text) => text !== false)
}
