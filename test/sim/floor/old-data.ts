// Clusters that begin with the data of an earlier release: a store below the floor, and logs with unequal tails. Only
// the logs are old. Their files have today's formats, and the invariants watch how they are written.

import { clusterVersions, floorVersion, since } from '../../../src/common/cluster-version.ts'
import { quorum } from '../../../src/server/raft/configuration.ts'
import type { Entry, Proposal } from '../../../src/server/raft/entry.ts'
import { encodeEntry } from '../../../src/server/storage/log/record.ts'
import { encodeSet, encodeStoreCommand } from '../../../src/server/store/command.ts'
import { lockNames, queueNames, storeCommand } from '../coordination/stage.ts'
import type { Member } from '../member.ts'
import type { Profile } from '../profile.ts'
import type { Site } from '../site.ts'
import { epochMs } from '../world/clock.ts'
import { Random } from '../world/random.ts'

type Command = Pick<Proposal, 'kind' | 'payload'> & { readonly key?: string | null | undefined }

export interface OldData {
  /** What the first member has appended after its no-op, as the leader of the first term. */
  readonly commands: readonly Command[]
  /** How many of the last commands each of the other members lacks. Default: none. */
  readonly missing?: readonly number[]
  /** What the leader of a second term has appended, and has sent to no other member. Default: there is no such term. */
  readonly unsent?: readonly Command[]
}

export function versionCommand(version: number): Command {
  return { kind: 'store', payload: encodeStoreCommand({ op: 'version', version }) }
}

export function setCommand(key: string): Command {
  return { kind: 'store', payload: encodeSet(key, Buffer.from('"größe"'), null) }
}

export function hasOldData(seed: number): boolean {
  return new Random(seed, 'has old data').chance(0.2)
}

export function withOldData(profile: Profile, without: readonly string[]): Profile {
  if (!hasOldData(profile.seed) || without.includes('old-data')) return profile
  const random = new Random(profile.seed, 'old data')
  const released = clusterVersions.filter((version) => version <= floorVersion)
  const first = random.pick([0, ...released.filter((version) => version < floorVersion)])
  // The old leader was perhaps raising the version when it stopped, even to the floor.
  const second = random.chance(0.4) ? random.pick(released.filter((version) => version > first)) : null
  const writes = (name: string, version: number) =>
    Array.from({ length: random.below(6) }, (_, at) => drawWrite(random, profile, `old-${name}${at}`, version))
  const commands = [
    ...(first === 0 ? [] : [versionCommand(first)]),
    ...(profile.hasSessions && first >= since.tables ? holdings(random) : []),
    ...writes('a', first),
    ...writes('b', first),
    ...(second === null ? [] : [versionCommand(second), ...writes('c', second)]),
  ]
  const missing = Array.from({ length: profile.members - 1 }, () => random.below(Math.min(commands.length, 8) + 1))
  return { ...profile, oldData: { commands, missing, ...(random.chance(0.4) && { unsent: writes('d', 0) }) } }
}

/** A session whose process has ended with the old nodes. It holds a lock, and gets the next job. */
function holdings(random: Random): readonly Command[] {
  const session = 'old'
  return [
    storeCommand({ op: 'open-session', session, member: 'n1', run: 1, beginning: 0, label: null }),
    storeCommand({ op: 'lock', lock: random.pick(lockNames), session, claim: 'old', waits: false }),
    storeCommand({ op: 'work', queue: random.pick(queueNames), session, slots: 1 }),
  ]
}

function drawWrite(random: Random, { hasSessions }: Profile, name: string, version: number): Command {
  const key = random.chance(0.3) ? name : null
  if (hasSessions && version >= since.tables && random.chance(0.4)) {
    const job = { op: 'add', queue: random.pick(queueNames), id: name, json: `"sound ${name}"` } as const
    return { ...storeCommand({ op: 'transactions', list: [{ changes: [job] }] }), key }
  }
  if (random.chance(0.5)) return { ...setCommand(name), key }
  return { kind: 'json', payload: Buffer.from(JSON.stringify({ op: 'set', key: name, value: name })), key }
}

/** Call it before any node starts. It takes no simulated time. */
export function writeOldData({ world, profile, members }: Site): void {
  if (profile.oldData === undefined) return
  const { commands, missing = [], unsent } = profile.oldData
  const [leader] = members as [Member]
  const whole = termOf(1, 1, commands)
  const logs = members.map((member, at) => ({ member, entries: whole.slice(0, whole.length - (missing[at - 1] ?? 0)) }))
  // The voters with the shortest logs elect the one among them that has the most.
  const voters = logs.filter(({ member }) => member.isVoter).sort((a, b) => a.entries.length - b.entries.length)
  const electors = unsent === undefined ? [] : voters.slice(0, quorum(voters.length))
  const successor = electors.at(-1)
  successor?.entries.push(...termOf(2, successor.entries.length + 1, unsent ?? []))
  // The invariants must know the candidate of a term before its votes.
  for (const log of new Set([successor ?? logs[0], ...logs])) {
    if (log === undefined) continue
    const { member, entries } = log
    const hardState =
      successor && electors.includes(log)
        ? { currentTerm: 2, votedFor: successor.member.id }
        : { currentTerm: 1, votedFor: leader.id }
    member.disk.slowness = 0
    member.start({ id: 1, hardState, snapshot: null, entries })
    world.run(world.nowMs, () => !member.isRunning)
    member.disk.slowness = 1
    if (member.isRunning) world.violated('the script continues', `${member.id} has not written its old data`)
  }
}

function termOf(term: number, from: number, commands: readonly Command[]): Entry[] {
  const noop: Command = { kind: 'noop', payload: new Uint8Array() }
  const common = { term, timestampMs: epochMs, clusterTimeMs: 0, traceparent: null }
  return [noop, ...commands].map(({ kind, payload, key = null }, at) =>
    encodeEntry({ ...common, index: from + at, kind, payload, key, origin: at === 0 ? 0 : term, sequence: at }),
  )
}
