// Measures everything that the leader sends under a steady load, in the frames of the production codec.

import { loadConfig, newPeerSecret } from '../../../src/server/config/config.ts'
import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import { encodeMessage } from '../../../src/server/peers/wire/codec.ts'
import { frame } from '../../../src/server/peers/wire/frames.ts'
import { controlTypes, packHeader } from '../../../src/server/peers/wire/header.ts'
import type { Member } from '../member.ts'
import { calmProfile, Scene } from '../scene.ts'

export interface Load {
  readonly members: number
  /** Where the clients are: beside the leader, or beside every other member in turn. */
  readonly through: 'leader' | 'others'
  readonly perSecond: number
  readonly seconds: number
}

export interface Amount {
  messages: number
  bytes: number
}

/** All amounts are per command. */
export interface Traffic extends Amount {
  readonly byType: ReadonlyMap<string, Amount>
}

const voters = 5
/**
 * The simulated network has no pings, so they are computed. A connected member has four links. The leader sends a ping
 * or a pong over each after a third of the default RPC_TIMEOUT_MS.
 */
const pingsPerSecond = 4 / (5 / 3)
const pingBytes = frame(packHeader([controlTypes.ping])).sizeBytes

export function measureLeader(load: Load): Promise<Traffic> {
  const env = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:7400', DATA_DIR: '/unused', PEER_SECRET: newPeerSecret() }
  const profile = {
    ...calmProfile(voters),
    fleet: { size: load.members, zones: ['eu-west-1a', 'eu-west-1b', 'eu-west-1c'], finale: 'scale-in' as const },
    shared: loadConfig(env).shared,
  }
  return Scene.play(profile, (scene) => {
    scene.untilManaged()
    scene.grow(load.members - voters)
    // The members choose their sources, and the voters spread over the zones.
    scene.run(15_000)
    return measure(scene, scene.untilManaged(), load)
  })
}

function measure(scene: Scene, leader: Member, { members, through, perSecond, seconds }: Load): Traffic {
  const commands = perSecond * seconds
  const byType = new Map<string, Amount>()
  const total = { messages: 0, bytes: 0 }
  const count = (type: string, messages: number, bytes: number) => {
    const amount = byType.get(type) ?? { messages: 0, bytes: 0 }
    byType.set(type, amount)
    for (const sum of [amount, total]) {
      sum.messages += messages / commands
      sum.bytes += bytes / commands
    }
  }
  const sent = (message: PeerMessage) => {
    if (message.from === leader.id) count(message.type, 1, encodeMessage(message).sizeBytes)
  }
  scene.watchers.push({ sent })
  const pings = (members - 1) * pingsPerSecond * seconds
  count('pings and pongs', pings, pings * pingBytes)
  const hosts = through === 'leader' ? [leader] : scene.members.filter((member) => member !== leader)
  let acknowledged = 0
  for (let number = 0; number < commands; number++) {
    scene.world.soon(scene.world.nature, async () => {
      if (await scene.write(hosts[number % hosts.length] as Member)) acknowledged++
    })
    scene.run(1000 / perSecond)
  }
  scene.watchers.pop()
  const isComplete = () => scene.members.every((member) => member.isAt(scene.invariants.commitIndex))
  scene.until('every member has every command', () => acknowledged === commands && isComplete(), 1000)
  if (scene.leader !== leader) throw new Error('The leader changed during the measurement')
  return { ...total, byType }
}
