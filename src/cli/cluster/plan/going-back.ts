// Plans `cluster restore` and `cluster recover`. All other machines are emptied BEFORE the source gets its new data.
// Before that one step no new cluster exists, and after it no old one. So the machines may reboot at any moment.

import { latestOf } from '../../../server/raft/beginning.ts'
import type { ClusterFile } from '../file.ts'
import type { Sightings } from '../observe/report.ts'
import { describeConsequences } from './losses.ts'
import {
  type CommandPlan,
  listNames,
  PlanRefusal,
  partialPlan,
  refusePlan,
  releaseStep,
  type SourceTrial,
  type SourceTrials,
  stepOn,
  waitStep,
} from './plan.ts'
import { describeRepeat, hasRestored, sourceOfRestore } from './repeat.ts'
import { planHandOver, planSecrets, type SecretWishes, type SharedSecretPlan } from './secrets.ts'
import {
  backupSteps,
  changeFor,
  copyNotes,
  type MachineChange,
  refuseHarmfulChanges,
  refuseMixedReleases,
  setUpStep,
} from './setup.ts'
import { chooseDataSource, identifyChoice, type RecoveryWish, tryHere, type WayBack } from './source.ts'
import {
  couldElect,
  type DataHolder,
  dataCopies,
  dataHolders,
  guideAmong,
  listsMember,
  type MachineSurvey,
  planRollBacks,
  refuseSeveralClusters,
  surveyMachines,
  timeOfFounding,
} from './survey.ts'

export interface GoingBackWishes extends SecretWishes {
  /** The command as the operator would type it again. */
  readonly command: string
  readonly way: WayBack
  readonly gone: readonly string[]
  readonly trials: SourceTrials
  /** Whether this run has already carried out a whole plan. */
  readonly isRepeat: boolean
  readonly isDryRun: boolean
  readonly isVerbose: boolean
}

export function planGoingBack(file: ClusterFile, seen: Sightings, wishes: GoingBackWishes): CommandPlan | SourceTrial {
  const { command, way, gone, trials, isDryRun } = wishes
  const survey = surveyMachines(file, seen, gone)
  const { wanted } = survey
  refuseAnswering(seen, survey, gone)
  const rollBacks = planRollBacks(survey)
  if (rollBacks) return rollBacks
  refuseHarmfulChanges(file, wanted)
  const holders = dataHolders(wanted)
  if (way.kind === 'restore' || way.from === null) refuseSeveralClusters(holders)
  const [newest] = holders
  const members = holders.filter(({ id, data }) => data.cluster === newest?.data.cluster && listsMember(newest, id))
  const secrets = planSecrets(file, members.length > 0 ? members : wanted, wishes)
  const changes = wanted.map((machine) => changeFor(file, machine, secrets))
  const choice = identifyChoice(way, wanted)
  if (way.kind === 'restore' && wishes.isRepeat) return planFinishing(way, changes, secrets)
  const choosing = { changes, trials, isDryRun }
  const wished = way.kind === 'restore' ? sourceOfRestore(way, wanted, (each) => tryHere(each, choosing)) : way
  if (wished === null || (way.kind === 'recover' && isRecovered(way, choice, holders)))
    return planFinishing(way, changes, secrets)
  if ('source' in wished) return wished

  refuseOutsiders(survey, gone)
  refuseMixedReleases(file, wanted)
  const chosen = chooseDataSource(wished, choosing)
  if (!('outcome' in chosen)) return chosen
  const { outcome } = chosen
  if (way.kind === 'restore' && outcome && hasRestored(way, outcome, wanted))
    return planFinishing(way, changes, secrets)
  const handOver = planHandOver(wanted, secrets)
  if (handOver.length > 0) return partialPlan([handOver], secrets.notes)

  const source = { id: chosen.on }
  const others = wanted.filter(({ id }) => id !== source.id)
  const holds = wanted
    .filter(({ hold, state }) => hold !== command || state === 'running')
    .map((machine) =>
      stepOn(
        machine,
        machine.setUp === 'none' ? 'keep the node from starting early' : 'stop the node, and keep it stopped',
        { type: 'hold', command },
      ),
    )
  const copies = dataCopies([...wanted, ...survey.removed])
  const ends = [...copies.map(({ last }) => last), ...trials.flatMap((trial) => trial.outcome.known ?? [])]
  const above = ends.reduce(latestOf, { index: 0, term: 0 })
  const restored = way.kind === 'restore' && outcome && { last: outcome.last, backup: way.backup, again: way.again }
  const origin = { choice, gone, ...(restored && { restored }) }
  const stages = [
    holds,
    setUpStopped(changes),
    others
      .filter(({ files, setUp }) => files !== 'join-only' && (files !== 'none' || setUp !== 'none'))
      .map((machine) => stepOn(machine, 'set its files aside', { type: 'set-aside' })),
    [stepOn(source, chosen.what, { type: 'begin', source: chosen.source, origin, above })],
    [releaseStep(source)],
    others.map(releaseStep),
    wanted.map(waitStep),
  ]
  const consequences = describeConsequences(chosen, wanted, wishes)
  const notes = [
    ...consequences.notes,
    gone.length > 0 &&
      `SWITCH OFF ${gone.join(', ')} first. Machines that are only cut off could go on as a second cluster.`,
    wanted.every(({ setUp }) => setUp === 'none') &&
      'The machines get new tokens and secrets, unless --secrets has the earlier ones.',
    ...copyNotes(file, wanted),
    ...secrets.notes,
  ].filter((note) => note !== false)
  // A log can grow until its node has stopped, so the source is chosen again afterwards.
  return { ...consequences, stages, notes, ...(holds.length > 0 && { certainStages: 1 }) }
}

function setUpStopped(changes: readonly MachineChange[]) {
  return changes
    .filter(({ restartFor, others }) => restartFor.length + others.length > 0)
    .map((change) => setUpStep(change, 'set up the node, without starting it', { node: 'keep', isJoinOnly: true }))
}

/** Whether the cluster that this command wants exists. It may have taken writes, which a second run would lose. */
function isRecovered(way: RecoveryWish, choice: string, holders: readonly DataHolder[]): boolean {
  if (holders.some(({ data, node }) => data.cluster !== holders[0]?.data.cluster || node?.isForked)) return false
  const hasLeader = guideAmong(holders) !== undefined
  const isMade = holders.some(({ data }) => data.origin?.choice === choice)
  if (way.from === null && way.without.length === 0 && hasLeader) return true
  // A recovery from the current files is the way out of a lost majority, also a second time.
  return isMade && (hasLeader || couldElect(holders) || way.from?.includes('/') === true)
}

function planFinishing(way: WayBack, changes: readonly MachineChange[], secrets: SharedSecretPlan): CommandPlan {
  const all = changes.map(({ machine }) => machine)
  const holders = dataHolders(all)
  const [newest] = holders
  if (newest === undefined || (guideAmong(holders) === undefined && !couldElect(holders)))
    refusePlan(
      'The cluster has already gone back to that data, and has lost its majority since. To keep its later writes, run a plain `raft-sidecar cluster recover`.',
    )
  // Adding a new machine, or one that was removed, is left to `apply`.
  const machines = all.filter(({ id, data, state, isEnabled }) =>
    data ? listsMember(newest, id) && state !== 'removed' : isEnabled,
  )
  const stopped = machines.filter(({ hold, state }) => hold !== null || state !== 'running')
  const handOver = planHandOver(stopped, secrets)
  if (handOver.length > 0) return partialPlan([handOver], secrets.notes)
  // The file may have corrected a setting with which a node did not start.
  const setUps = setUpStopped(changes.filter(({ machine }) => stopped.includes(machine)))
  const late = machines.filter((machine) => stopped.includes(machine) || machine.firstTry || !machine.node?.hasLeader)
  const note =
    way.kind === 'restore'
      ? describeRepeat(newest.data)
      : way.from === null
        ? 'The cluster has a majority, so it needs no further recovery.'
        : `The cluster has already gone back with these options, at ${timeOfFounding(newest.data)}. It does NOT go back again, and keeps every write since then. To go back again, name another point.`
  const backups = backupSteps(changes.filter(({ machine }) => machine.backups !== 'current'))
  return { stages: [setUps, stopped.map(releaseStep), late.map(waitStep), backups], notes: [note] }
}

function refuseAnswering(seen: Sightings, { wanted }: MachineSurvey, gone: readonly string[]): void {
  for (const id of gone) {
    const sighting = seen.get(id)
    const witness = wanted.find(({ listening }) => listening.includes(id))
    if (witness || (sighting && ('report' in sighting || sighting.answers)))
      refusePlan(
        `${id} is not gone: it answers ${witness?.id ?? 'ssh'}. Switch it off, or take it out of --gone. If its \`ssh\` now leads to another machine, delete its entry from the file.`,
      )
  }
  if (wanted.length === 0) refusePlan('Every machine is gone. List new ones in the file, and restore with --backup.')
}

/** A member that the command does not empty could continue the old cluster. */
function refuseOutsiders({ wanted, removed }: MachineSurvey, gone: readonly string[]): void {
  const enabled = removed.filter(({ isEnabled }) => isEnabled)
  const unseen = enabled.find(({ missingDisk }) => missingDisk !== null)
  if (unseen)
    refusePlan(
      `${unseen.id} has no disk at ${unseen.missingDisk}, and could continue the old cluster once that disk is back. Mount the disk, or switch the machine off.`,
    )
  const holders = dataHolders([...wanted, ...enabled])
  const outside = holders
    .filter((holder) => holders.find(({ data }) => data.cluster === holder.data.cluster) === holder)
    .flatMap(({ data }) => data.members)
    .filter((member) => !gone.includes(member.id) && !wanted.some(({ id }) => id === member.id))
  const answering = outside.filter(
    ({ id }) => removed.some((machine) => machine.id === id) || wanted.some(({ listening }) => listening.includes(id)),
  )
  if (answering.length > 0)
    refusePlan(
      `${listNames(answering)} would keep the old cluster's data. List each such member in the file without \`removed\`, or switch it off.`,
    )
  const voters = outside.filter(({ isVoter }) => isVoter)
  if (voters.length > 0)
    refusePlan(
      `The cluster also has ${listNames(voters)}. List each such member in the file, or switch it off and add --gone ${[...gone, ...voters.map(({ id }) => id)].join()}.`,
    )
  const doubled = wanted.find(
    ({ id, state }) => state !== 'running' && wanted.some((each) => each.listening.includes(id)),
  )
  if (doubled)
    throw new PlanRefusal(
      `The node on ${doubled.listed.ssh} is stopped, but ${doubled.id} answers the other machines. Correct \`ssh\`, or switch the old machine off.`,
      { mayPass: true },
    )
}
