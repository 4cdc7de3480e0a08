// Plans `cluster apply` for a cluster that has a leader. The list `phases` is the plan, in its order.

import type { ClusterFile } from '../file.ts'
import { refuseStrangeCertificates } from './certificates.ts'
import { type CommandPlan, listNames, PlanRefusal, refusePlan, stepOn, waitStep } from './plan.ts'
import type { SharedSecretPlan } from './secrets.ts'
import {
  backupStep,
  backupSteps,
  changeFor,
  changesPackage,
  copyNotes,
  type MachineChange,
  renewsExpired,
  setUpStep,
} from './setup.ts'
import {
  dataHolders,
  describeData,
  type GuideNode,
  guideAmong,
  listsMember,
  type MachineSurvey,
  outsiders,
  type WantedMachine,
} from './survey.ts'

type Stages = CommandPlan['stages']
type Phase = (situation: Situation) => Stages

const phases: readonly Phase[] = [
  backUpBeforeUpgrade,
  startStoppedMembers,
  addMachines,
  removeMembers,
  updateWithoutRestart,
  restartUrgentNodes,
  awaitUnreadyNodes,
  restartOtherNodes,
]

/** While the credentials change, these run only after new reports show that all nodes have the new ones. */
const closingPhases: readonly Phase[] = [dropEarlierCredentials, endRestarts, takeMissingBackups]

interface WorkingCluster extends MachineSurvey {
  readonly file: ClusterFile
  readonly guide: GuideNode
  /** The wanted machines that hold the data of a member. */
  readonly members: readonly WantedMachine[]
  readonly secrets: SharedSecretPlan
  /** Whether `apply --restart` has begun, and has not finished. */
  readonly restartsAll: boolean
}

/** Each of the `changes` is in exactly one of the lists `joining`, `down`, `restarting` and `kept`. */
interface Situation extends WorkingCluster {
  readonly changes: readonly MachineChange[]
  readonly joining: readonly MachineChange[]
  /** The members that start together, without waiting until the others can do without them. */
  readonly down: readonly MachineChange[]
  readonly restarting: readonly MachineChange[]
  readonly kept: readonly MachineChange[]
  /** The changes of `restarting` and `kept`. */
  readonly running: readonly MachineChange[]
  /** Whether several certificates have expired. Those nodes count as down, so writes pause. */
  readonly pauses: boolean
  readonly isUpgrade: boolean
}

export function planRunningCluster(cluster: WorkingCluster): CommandPlan {
  const situation = sortMachines(cluster)
  refuseLockingOut(situation)
  const stages = phases.flatMap((phase) => phase(situation))
  const plan = { stages: [...stages, ...closingPhases.flatMap((phase) => phase(situation))], notes: notesOn(situation) }
  return cluster.secrets.isFirstRound ? { ...plan, certainStages: stages.length } : plan
}

function sortMachines(cluster: WorkingCluster): Situation {
  const { file, guide, wanted, members, secrets, restartsAll } = cluster
  const changes = wanted.map((machine) => changeFor(file, machine, secrets))
  const isMember = ({ machine }: MachineChange) => members.includes(machine) || machine.files === 'unreadable'
  // A node cannot connect to one whose certificate has expired, so a rolling restart would never get a majority.
  const pauses = changes.filter(renewsExpired).length > 1
  function isDown(change: MachineChange): boolean {
    const { id, state, node } = change.machine
    const isCutOff = !node?.hasLeader && !guide.node.reachable.includes(id)
    return state !== 'running' || (isCutOff && change.restartFor.length > 0) || (pauses && renewsExpired(change))
  }
  const running = changes.filter((change) => isMember(change) && !isDown(change))
  const restarting = running.filter(
    ({ machine, restartFor }) => restartFor.length > 0 || (restartsAll && !machine.isRestarted),
  )
  return {
    ...cluster,
    changes,
    joining: changes.filter((change) => !isMember(change)),
    down: changes.filter((change) => isMember(change) && isDown(change)),
    restarting,
    kept: running.filter((change) => !restarting.includes(change)),
    running,
    pauses,
    isUpgrade: members.some(changesPackage),
  }
}

/** Refuses a change of credentials after which a node could not reach the others. */
function refuseLockingOut({ file, guide, members, secrets, changes, joining, running }: Situation): void {
  refuseStrangeCertificates(changes, running)
  if (!secrets.isFirstRound) return
  const locked = outsiders(file, guide).filter(({ id }) => guide.node.reachable.includes(id))
  if (locked.length > 0)
    refusePlan(
      `Cannot change the credentials of the nodes: ${listNames(locked)} would be locked out. Stop or list those members.`,
    )
  const strangers = joining.filter(({ setup }) => !setup.secrets.files.TLS_CERT).map(({ machine }) => machine)
  if (strangers.length > 0 && members.some((each) => each.secrets.files.TLS_CERT))
    refusePlan(
      `Cannot add ${listNames(strangers)} without a certificate. Keep the TLS settings in the file until that is done.`,
    )
}

function backUpBeforeUpgrade({ isUpgrade, running }: Situation): Stages {
  const steps = isUpgrade ? running.flatMap((change) => backupStep(change, 'take a backup before the upgrade')) : []
  return [steps.slice(0, 1)]
}

function startStoppedMembers({ down, restartsAll }: Situation): Stages {
  return [
    down.map((change) => setUpStep(change, 'start the node', { node: 'start', marksRestart: restartsAll })),
    down.map(({ machine }) => waitStep(machine)),
  ]
}

function addMachines({ guide, joining }: Situation): Stages {
  const machines = joining.map(({ machine }) => machine)
  for (const { id, listed, state } of machines) {
    const member = guide.data.members.find((each) => each.id === id)
    if (!member || !guide.node.reachable.includes(id)) continue
    // The node may have joined between two reports.
    const message = `${listed.ssh} does not have the data of ${id}, but ${id} answers at ${member.peerAddress}. Correct \`ssh\`, or switch the old machine off.`
    throw new PlanRefusal(message, { mayPass: state === 'running' || member.peerAddress === listed.address })
  }
  return [
    dataHolders(machines).map((machine) => stepOn(machine, 'set its earlier files aside', { type: 'set-aside' })),
    joining.map((change) => {
      const { id } = change.machine
      const what = listsMember(guide, id) ? `REPLACES the lost ${id} within about a minute` : 'joins'
      return setUpStep(change, `set up the node, which ${what}`, { node: 'start', isJoinOnly: true })
    }),
    machines.map(waitStep),
  ]
}

/** A removed node keeps its data. Without it, the node would join again when its application restarts. */
function removeMembers({ file, guide, members, removed }: Situation): Stages {
  const caller = guideAmong(members) ?? members[0] ?? guide
  // Without the dead members, the majority is smaller, so they go first.
  const isReachable = ({ id }: { readonly id: string }) => Number(guide.node.reachable.includes(id))
  return [
    ...file.removed
      .filter(({ id }) => listsMember(guide, id))
      .sort((a, b) => isReachable(a) - isReachable(b))
      .map(({ id }) => [stepOn(caller, `REMOVE the member ${id}`, { type: 'remove', member: id })]),
    removed
      .filter(({ isEnabled }) => isEnabled)
      .map((machine) => stepOn(machine, 'turn off the node and its backups, and keep its data', { type: 'turn-off' })),
  ]
}

function updateWithoutRestart({ kept }: Situation): Stages {
  const changed = kept.filter(({ others }) => others.length > 0)
  return [changed.map((change) => setUpStep(change, 'update it without a restart', { node: 'keep' }))]
}

function restartUrgentNodes({ restarting, restartsAll }: Situation): Stages {
  return oneByOne(restarting.filter(isUrgent), restartsAll)
}

/** A node whose last restart has failed comes first, so that a wrong setting never reaches a second node. */
function isUrgent(change: MachineChange): boolean {
  return change.machine.awaited !== null || renewsExpired(change)
}

function awaitUnreadyNodes({ kept }: Situation): Stages {
  const machines = kept.map(({ machine }) => machine)
  return [machines.filter(({ awaited, node }) => awaited !== null || !node?.hasLeader).map(waitStep)]
}

function restartOtherNodes({ restarting, restartsAll }: Situation): Stages {
  return oneByOne(
    restarting.filter((change) => !isUrgent(change)),
    restartsAll,
  )
}

/** The second round of restarts, after which the nodes accept only their peers' new credentials. */
function dropEarlierCredentials({ file, secrets, changes, restartsAll }: Situation): Stages {
  if (!secrets.isFirstRound) return []
  const secondRound = changes.map(({ machine, setup: { package: installed, ...rest } }) => {
    const done = { ...machine, ...rest, installed, setUp: 'done', isEnabled: true, needsRestart: false } as const
    return changeFor(file, done, { ...secrets, isFirstRound: false })
  })
  return oneByOne(
    secondRound.filter(({ restartFor }) => restartFor.length > 0),
    restartsAll,
  )
}

function endRestarts({ wanted, restartsAll }: Situation): Stages {
  const marked = wanted.filter(({ isRestarted }) => isRestarted || restartsAll)
  return [marked.map((machine) => stepOn(machine, 'note that all restarts are done', { type: 'end-restarts' }))]
}

/** New hooks may not answer yet, so the next plan decides about their backup. */
function takeMissingBackups({ running }: Situation): Stages {
  return [backupSteps(running.filter(({ machine, setup }) => machine.settings.APP_URL === setup.settings.APP_URL))]
}

/** Restarts one node after the other, and the leader last. */
function oneByOne(changes: readonly MachineChange[], marksRestart: boolean): Stages {
  return changes
    .toSorted((a, b) => Number(a.machine.node?.role === 'leader') - Number(b.machine.node?.role === 'leader'))
    .flatMap((change) => [
      [setUpStep(change, 'restart the node', { node: 'restart', marksRestart })],
      [waitStep(change.machine)],
    ])
}

function notesOn(situation: Situation): readonly string[] {
  const { file, wanted, secrets, joining, restarting, pauses, isUpgrade } = situation
  const lacksBackup = isUpgrade && backUpBeforeUpgrade(situation).flat().length === 0
  const sharing = wanted.filter((each) => each.hasOtherServices && each.installed?.build !== each.listed.package.build)
  return [
    ...secrets.notes,
    ...copyNotes(file, wanted),
    ...joining.flatMap(({ machine: { id, data } }) =>
      data ? [`${id} returns with ${describeData(data)}. What only those files hold stays out of the cluster.`] : [],
    ),
    lacksBackup && 'No machine can take a backup before this upgrade, because no hooks answer.',
    sharing.length > 0 &&
      `Other services on ${listNames(sharing)} share the program, and get the new one at their next restart. Give their files the same \`package\`, and apply them next.`,
    pauses && 'Certificates have expired, so these nodes restart together. Writes pause for some seconds.',
    restarting.length > 0 && wanted.length < 3 && 'With fewer than three voters, writes pause during each restart.',
    joining.some(({ setup }) => setup.settings.APP_WEBHOOK_URL) &&
      'If your listener has a database, copy it from another instance after the new node has joined. Start the listener only then.',
  ].filter((note) => note !== false)
}
