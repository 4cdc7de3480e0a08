// Plans `cluster apply`. It never loses a write. This file founds a cluster or starts one that has no leader, and
// changes.ts plans for one that runs.

import { largestOf } from '../../../common/lists.ts'
import { type ClusterFile, foundersIn } from '../file.ts'
import { whyNoRollingUpgrade } from '../floor.ts'
import type { Sightings } from '../observe/report.ts'
import { planRunningCluster } from './changes.ts'
import {
  type CommandPlan,
  listNames,
  PlanRefusal,
  partialPlan,
  refusePlan,
  releaseStep,
  stepOn,
  waitStep,
} from './plan.ts'
import { planHandOver, planSecrets, type SecretWishes } from './secrets.ts'
import { changeFor, copyNotes, refuseHarmfulChanges, refuseMixedReleases, renewsExpired, setUpStep } from './setup.ts'
import {
  couldElect,
  type DataHolder,
  dataCopies,
  dataHolders,
  type GuideNode,
  guideAmong,
  listsMember,
  type MachineSurvey,
  outsiders,
  planRollBacks,
  recoveryChoices,
  refuseSeveralClusters,
  type SeenMachine,
  surveyMachines,
  timeOfFounding,
  type WantedMachine,
} from './survey.ts'

export interface ApplyWishes extends SecretWishes {
  readonly new?: boolean | undefined
  readonly beginEmpty?: boolean | undefined
  readonly restart?: boolean | undefined
}

export function planApply(file: ClusterFile, seen: Sightings, wishes: ApplyWishes): CommandPlan {
  const survey = surveyMachines(file, seen, null)
  const { wanted } = survey
  refuseHolds(file, wanted)
  const rollBacks = planRollBacks(survey)
  if (rollBacks) return rollBacks
  refuseHarmfulChanges(file, wanted)
  // A step that was killed while it moved files has left its own hold.
  const releases = wanted.filter(({ hold }) => hold !== null).map(releaseStep)
  if (releases.length > 0) return partialPlan([releases])
  if (wanted.every(isEmpty)) return planFounding(file, survey, wishes)

  const all = dataHolders(wanted)
  const holders = all.filter((machine) => !hasReturned(machine, all))
  refuseSeveralClusters(holders)
  const cluster = holders[0]?.data.cluster
  const guide = guideAmong([...holders, ...survey.removed.filter(({ data }) => data?.cluster === cluster)])
  refuseUnlistedMembers(file, holders, guide)
  // This comes after the checks of the file, so that the operator has corrected it before all nodes stop.
  refuseRollingUpgrade(file, survey)
  if (guide === undefined) return planStart(file, { wanted, holders }, wishes)

  const members = holders.filter(({ id, state }) => listsMember(guide, id) && state !== 'removed')
  if (members.length === 0)
    refusePlan('The file removes every member. Add the new machines first, and remove afterwards.')
  const secrets = planSecrets(file, members, wishes)
  const handOver = planHandOver(wanted, secrets)
  if (handOver.length > 0) return partialPlan([handOver], secrets.notes)
  const restartsAll = wishes.restart === true || members.some(({ isRestarted }) => isRestarted)
  return planRunningCluster({ ...survey, file, guide, members, secrets, restartsAll })
}

/** Only the hold of a step is this command's own. Another one protects a restore or a recovery. */
function refuseHolds({ name }: ClusterFile, wanted: readonly WantedMachine[]): void {
  for (const { id, hold, holdKind } of wanted) {
    if (hold === null || holdKind === 'step') continue
    const release = `run \`raft-sidecar-install ${name} --release\` on each machine`
    const giveUp = wanted.some(isEmpty)
      ? 'finish it first, and then undo it. If it cannot finish, run `raft-sidecar cluster recover`'
      : release
    const advice =
      holdKind === 'installer'
        ? `Finish the restore or the recovery that you have begun with the installer. Then ${release}.`
        : `Repeat that command to finish its work. To give it up, ${giveUp}.`
    refusePlan(`${id} is held by \`${hold}\`. ${advice}`)
  }
}

/** Stopped nodes pass whatever their release, and `planStart` upgrades them together. */
function refuseRollingUpgrade({ name }: ClusterFile, { wanted, removed }: MachineSurvey): void {
  const running = [...wanted, ...removed].filter(({ state }) => state === 'running')
  // The installed package stands in for a node that does not say its release.
  const installed = running.flatMap(({ id, installed }) => (installed ? [[id, installed.release]] : []))
  const reported = running.flatMap(({ releases = {} }) => Object.entries(releases))
  const releases = Object.fromEntries([...installed, ...reported])
  // Nodes that all run the wanted package may have just started on old data. Their leader raises the version itself.
  const isUpgrade = wanted.some(
    ({ state, installed, listed, needsRestart }) =>
      state === 'running' && (needsRestart || installed?.build !== listed.package.build),
  )
  const versions = running.flatMap(({ node }) => (node?.hasLeader ? node.clusterVersion : []))
  const clusterVersion = isUpgrade && versions.length > 0 ? largestOf(versions) : null
  const refusal = whyNoRollingUpgrade({ releases, clusterVersion }, name, 'repeat this command')
  if (refusal !== null) refusePlan(refusal)
}

function isEmpty({ files }: SeenMachine): boolean {
  return files === 'none' || files === 'join-only'
}

/** Whether a restore or a recovery went on without this machine, and its old cluster has not gone on as well. */
export function hasReturned({ id, data, node }: DataHolder, all: readonly DataHolder[]): boolean {
  const successor = all.find((other) => other.data.after > data.after && other.data.origin?.gone.includes(id))
  if (successor === undefined || node?.hasLeader) return false
  return data.timestamp !== null && data.timestamp <= timeOfFounding(successor.data)
}

function refuseUnlistedMembers(file: ClusterFile, holders: readonly DataHolder[], guide: GuideNode | undefined): void {
  const named = holders.flatMap(({ settings }) => foundersIn(settings).map(({ id }) => id))
  const unlisted = outsiders(file, guide ?? holders[0]).filter(
    ({ id }) => named.includes(id) || guide?.node.permanent.includes(id),
  )
  if (unlisted.length > 0)
    refusePlan(
      `The cluster has ${listNames(unlisted)}, but the file does not. List each member. To remove one, write \`${unlisted[0]?.id}: { removed: true }\`.`,
    )
}

function planFounding(file: ClusterFile, { wanted, removed }: MachineSurvey, wishes: ApplyWishes): CommandPlan {
  const unseen = removed.find(({ isEnabled, missingDisk }) => isEnabled && missingDisk !== null)
  if (unseen)
    refusePlan(
      `${unseen.id} has no disk at ${unseen.missingDisk}, and could continue an earlier cluster once that disk is back. Mount the disk, or switch the machine off.`,
    )
  const former = removed.filter((machine) => !isEmpty(machine))
  if (former.length > 0)
    refusePlan(
      `Only ${listNames(former)} has data, and is marked as removed. Take \`removed\` out until the others have joined.`,
    )
  const used = wanted.filter(({ backups, old, files }) => backups !== 'none' || old.length > 0 || files === 'join-only')
  if (used.length > 0 && !wishes.beginEmpty)
    refusePlan(`No machine has data, but there are backups or files of an earlier cluster on ${listNames(used)}. Choose one:
  Restore the backups on the machines, or add --backup to use others:
    raft-sidecar cluster restore${recoveryChoices(dataCopies(wanted))}
  Begin without that data:
    raft-sidecar cluster apply --new --begin-empty`)
  if (!wishes.new)
    refusePlan(
      'No machine has data. For a new, empty cluster, add --new. To continue an earlier one, run `raft-sidecar cluster restore --backup DIR`.',
    )
  refuseMixedReleases(file, wanted)
  const secrets = planSecrets(file, wanted, wishes)
  const handOver = planHandOver(wanted, secrets)
  if (handOver.length > 0) return partialPlan([handOver], secrets.notes)
  const changes = wanted.map((machine) => changeFor(file, machine, secrets))
  return {
    stages: [
      changes.map((change) => setUpStep(change, `set up release ${change.setup.package.release}`, { node: 'start' })),
      // Backups and the mark of an emptied node keep a machine from founding. Old directories do not.
      used
        .filter(({ backups, files }) => backups !== 'none' || files === 'join-only')
        .map((machine) => stepOn(machine, 'move its backups into a subdirectory', { type: 'begin-empty' })),
      wanted.map(waitStep),
    ],
    notes: [
      `This founds the new, EMPTY cluster ${file.name}. Each machine then takes a backup, unless its hooks do not answer yet.`,
      ...copyNotes(file, wanted),
      ...secrets.notes,
    ],
  }
}

/** Without a leader, the stopped members start together, because one alone would get no majority. */
function planStart(
  file: ClusterFile,
  {
    wanted,
    holders,
  }: { readonly wanted: readonly WantedMachine[]; readonly holders: readonly DataHolder<WantedMachine>[] },
  { fresh, supplied }: ApplyWishes,
): CommandPlan {
  const [newest] = holders
  const members = holders.filter(({ id, state }) => newest && listsMember(newest, id) && state !== 'removed')
  const secrets = planSecrets(file, members.length > 0 ? members : wanted, { fresh, supplied })
  const handOver = planHandOver(members, secrets)
  if (handOver.length > 0) return partialPlan([handOver], secrets.notes)
  // After an interrupted founding, a member may not have its first files yet.
  const founders = wanted.filter(({ files, setUp }) => newest && files === 'none' && setUp !== 'none')
  const steps = [...members, ...founders]
    .map((machine) => changeFor(file, machine, secrets))
    .filter((change) => change.machine.state !== 'running' || renewsExpired(change))
    .map((change) => setUpStep(change, 'start the node', { node: 'start' }))
  if (steps.length > 0) return partialPlan([steps], ['The cluster has no leader. The rest is planned once it has one.'])
  const reasons = wanted.map((each) => `\n  ${each.id}: ${isEmpty(each) ? 'It has no data.' : each.diagnosis}`)
  const advice = couldElect(members)
    ? `Check the network between the machines. If a running node needs the file's settings, stop raft-sidecar@${file.name} there, and repeat this command.`
    : 'If you have interrupted a restore, repeat it. If the other members are lost permanently, run `raft-sidecar cluster recover`.'
  const message = `The cluster has no majority.${reasons.join('')}\n${advice}`
  throw new PlanRefusal(message, { mayPass: couldElect(members) || founders.length > 0 })
}
