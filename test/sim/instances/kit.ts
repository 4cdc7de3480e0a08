// What the scripts about instances of the application share.

import { floorVersion } from '../../../src/common/cluster-version.ts'
import type { AppliedCommand } from '../../../src/server/node/contract.ts'
import type { Finding } from '../../../src/server/store/application.ts'
import type { Member } from '../member.ts'
import type { AppProfile, MachineProfile, Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'
import type { Application } from '../world/application.ts'

export type Host = Member & { readonly app: Application }

interface Cast extends Partial<Pick<Profile, 'members' | 'learners'>>, Partial<Pick<AppProfile, 'memory'>> {
  readonly machine?: Partial<MachineProfile>
  readonly raft?: Partial<Profile['raft']>
  readonly snapshots?: Partial<Profile['snapshots']>
}

/** The script gets the leader first, and then the others. By default, three instances are durable and deterministic. */
export function play(cast: Cast, script: (scene: Scene, ...hosts: Host[]) => void): Promise<void> {
  const { members = 3, learners = 0, memory = 'durable' } = cast
  const calm = calmProfile(members)
  const machine = { deterministic: true, digest: false, firstRelease: 1, isUpgraded: false, ...cast.machine }
  const app = {
    memory,
    lacksPositionHook: false,
    offersSnapshots: true,
    rejectedShare: 0,
    rejecting: 'all',
    machine,
  } as const
  const settings = { raft: { ...calm.raft, ...cast.raft }, snapshots: { ...calm.snapshots, ...cast.snapshots } }
  return Scene.play({ ...calm, ...settings, learners, app }, (scene) => {
    const leader = scene.untilManaged()
    scene.until('instances are compared', () => scene.invariants.model.version >= floorVersion)
    script(scene, ...([leader, ...scene.members.filter((member) => member !== leader)] as Host[]))
    scene.repairs.check()
    scene.run(0)
  })
}

export function command(key: string | null = null) {
  return { kind: 'json', key, payload: Buffer.from('{"op":"set","key":"a","value":1}') } as const
}

export function propose(scene: Scene, { node }: Member, key: string | null = null): AppliedCommand {
  return scene.result(node?.propose(command(key), 5000))
}

/** Proposes commands until one shows the wrong state of an instance. Returns its index. */
export function proposeTelling(scene: Scene, member: Member, key: string | null = null): number {
  for (let count = 0; ; count++) {
    const { index } = propose(scene, member, key && `${key}${count}`)
    if (index % 3 > 0) return index
  }
}

/** Lets this instance go wrong until it is set aside. Returns the index of its first wrong result. */
export function setAside(scene: Scene, host: Host, through: Member = host): number {
  host.app.goWrong('shown')
  const index = proposeTelling(scene, through, `wrong-${host.id}-`)
  scene.until('the instance is set aside', () => host.isSetAside)
  return index
}

export function findingOf({ invariants }: Scene, { id }: Member): Finding | null {
  return invariants.model.application.of(id).finding
}

export function untilApplied(scene: Scene, members: readonly Member[] = scene.members): void {
  scene.until('all have caught up', () => members.every((member) => member.isAt(scene.invariants.commitIndex)))
}

/** Ends after the very event that makes the condition true. */
export function untilEvent({ world }: Scene, isTrue: () => boolean): void {
  world.run(world.nowMs + 30_000, isTrue)
  if (!isTrue()) throw new Error(`The event has not happened: ${world.violation?.message}`)
}

export function restart(scene: Scene, member: Member, how: 'stop' | 'crash'): void {
  member[how]()
  scene.until('the node has ended', () => !member.isRunning)
  member.start()
  scene.until('the node runs', () => member.node !== null)
}
