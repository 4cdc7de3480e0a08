// What agent.ts and src/cli/cluster/steps/ do to a machine of the model. A step can be killed at each `yield`.

import { hasHooks } from '../../../../src/cli/cluster/file.ts'
import type { DataSource, MachineAction, SetUpAction } from '../../../../src/cli/cluster/plan/plan.ts'
import { cutAt, filesIn } from './backups.ts'
import type { Log, Machine } from './machine.ts'
import type { World } from './world.ts'

export class StepFailure extends Error {}

export function* carryOut(world: World, machine: Machine, action: MachineAction): Generator<void, void> {
  const { data } = machine
  switch (action.type) {
    case 'set-up':
      return yield* setUp(world, machine, action)
    case 'wait':
      world.settle()
      need(machine.process, 'The node has stopped.')
      need(machine.leader, 'The node knows no leader.')
      need(machine.awaited !== 'application' || machine.application, 'The application does not answer.')
      machine.awaited = machine.firstTry = null
      return
    case 'hand-over':
      machine.handedToken = action.token
      return
    case 'back-up':
      machine.afterBackup = action.afterBackup
      need(
        data && machine.leader && (machine.application || !hasHooks(machine.process?.settings ?? {})),
        'The backup has failed.',
      )
      machine.backup = data
      world.copies.push(data)
      return
    case 'remove':
      return need(machine.leader && world.changeMember(action.member), 'No majority would remain.')
    case 'turn-off':
      machine.stop()
      machine.isEnabled = false
      return
    case 'end-restarts':
      machine.isRestarted = false
      return
    case 'hold':
      machine.hold = action.command
      machine.holdKind = 'going-back'
      machine.stop()
      machine.awaited = null
      if (data && machine.firstTry?.cluster !== data.cluster) machine.firstTry = data
      return
    case 'release':
      machine.hold = null
      return start(machine)
    case 'roll-back':
      machine.isHalfReplaced = false
      return
    case 'set-aside':
      return yield* replaceFiles(machine)
    case 'begin': {
      const source = readSource(world, machine, action.source)
      need(source, 'The source is missing.')
      yield* replaceFiles(machine)
      return world.beginCluster(machine, [machine], { writes: source.writes, origin: action.origin })
    }
    case 'begin-empty':
      machine.isJoinOnly = false
      need(!data, 'Cannot begin empty: the node has data.')
      yield
      machine.backup = null
      return start(machine)
    default:
      return action satisfies never
  }
}

/** `--until` is an index. */
export function readSource(world: World, machine: Machine, source: DataSource): Log | null {
  if (source.kind === 'recover')
    return source.old === null ? machine.data : (machine.old.find(({ name }) => name === source.old) ?? null)
  const index = Number(source.until)
  // A machine also keeps its backups of earlier clusters.
  const earlier = machine.backup && world.copies.findLast(({ owner, after }) => owner === machine.id && after <= index)
  const backup =
    source.backup === null
      ? (earlier ?? machine.backup)
      : (filesIn(world, source.backup)[Number(source.files?.[0])] ?? null)
  if (backup === null || source.until === undefined) return backup
  const log = [backup, machine.data, ...machine.old].find(
    (each) => each?.cluster === backup.cluster && each.last.index >= index,
  )
  if (!log || index < log.after) return null
  return cutAt(log, index)
}

function* replaceFiles(machine: Machine) {
  const { hold } = machine
  if (hold === null) Object.assign(machine, { hold: 'raft-sidecar cluster apply', holdKind: 'step' })
  machine.stop()
  machine.isHalfReplaced = true
  yield
  machine.hold = hold
  machine.isHalfReplaced = false
  machine.setFilesAside()
}

function* setUp(world: World, machine: Machine, { setup, node, ...action }: SetUpAction) {
  const { peer, files, app, tokens } = setup.secrets

  if (node === 'restart') need(isSafeToStop(world, machine), 'The node is not safe to stop.')
  machine.managed = 'unfinished'
  machine.installed = setup.package
  if (action.isJoinOnly && !machine.data) machine.isJoinOnly = true
  yield
  if (node !== 'keep') machine.awaited = action.awaitsApplication ? 'application' : 'node'
  machine.settings = setup.settings
  machine.afterBackup = setup.afterBackup
  yield
  machine.backupLog = setup.backupLog
  machine.secrets = { ...machine.secrets, peer, files }
  yield
  // The installer keeps the secrets that it is not given.
  if (app.length > 0) machine.secrets = { ...machine.secrets, app }
  if (tokens.length > 0) machine.secrets = { ...machine.secrets, tokens }
  machine.handedToken = tokens.findLast(({ name }) => name === 'application')?.token ?? machine.handedToken
  machine.isEnabled = true

  yield
  if (node === 'restart' || (node === 'start' && !machine.leader)) {
    machine.stop()
    start(machine)
  }
  machine.managed = setup.package.build
  machine.isRestarted ||= action.marksRestart
}

function isSafeToStop(world: World, { leader }: Machine): boolean {
  if (!leader?.data) return false
  const well = world.machines.filter((each) => each.leader).length
  return well === leader.data.members.length || well - 1 > leader.data.members.length / 2
}

function start(machine: Machine): void {
  machine.start()
  need(machine.process || machine.hold, 'The node did not start.')
}

function need(condition: unknown, otherwise: string): asserts condition {
  if (!condition) throw new StepFailure(otherwise)
}
