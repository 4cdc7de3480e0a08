// How two members greet each other on a new connection. Each sends its identity and the end of its log. Either node may
// refuse, with a code and a sentence.

import { olderRelease } from '../../../common/cluster-version.ts'
import { parseAddress } from '../../config/address.ts'
import type { KnownConfigurations, Run, Standing } from '../../node/ports.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Fork } from '../../raft/fork.ts'
import type { Testified } from '../../raft/messages.ts'
import { channels, type LinkChannel } from '../links/channel.ts'
import { type Frame, frame, ProtocolError } from '../wire/frames.ts'
import { controlTypes, type Fields, packHeader } from '../wire/header.ts'
import { testimonyFields, withDecodedTestimony } from '../wire/testimony-codec.ts'
import { describeVersions, spokenVersions, type VersionRange, versionFields } from './protocol-version.ts'

export const maxHandshakeBytes = 16 * 1024

/** Code of the refusal of a node that has lost data. Released versions know it by this name. */
const lostData = 'amnesia'
const forked = 'history-forked'
const notAMember = 'not-a-member'
export const departedCode = 'departed'
export const nameShared = 'name-shared'
/** Code with which every release refuses a node that is too new for it. So the node that refuses is the older one. */
export const tooNew = 'protocol-version'
const separator = ' '
export const maxNameLength = 256
/** A host name has at most 253 characters. */
const maxAddressLength = 300
/**
 * Length limit for a random id. Current ids have 16 characters. The limit bounds what a node remembers of each member.
 */
export const maxRandomIdLength = 64
/** Upper limit for the former runs in a greeting. Every release keeps far fewer. */
const maxFormerRuns = 127
/**
 * Every release keeps this many former runs. A greeting with fewer would make later runs of the real member look
 * outdated.
 */
const keptFormerRuns = 63
const maxUrlLength = 2048
export const maxSentenceLength = 1024

export interface PeerIdentity {
  readonly id: NodeId
  readonly cluster: string
  /** URL of the application beside this node, for clients of other nodes. */
  readonly appUrl: string | null
  /** Either every member has an application, or none has. */
  readonly hasApplication: boolean
  /** Identifies the cluster, because clusters may have the same name. */
  readonly foundingDigest: string
}

export interface Hello extends PeerIdentity, Testified {
  /** Id of the node that the sender wants to reach. */
  readonly to: NodeId
  /** Purpose of the connection. The answer repeats it. */
  readonly channel: LinkChannel
  readonly standing: Standing
  /** host:port where the sender can be dialled. */
  readonly peerAddress: string
  /** Index of the newest committed configuration that holds the sender. */
  readonly ownIndex: number
}

type RefusalCode =
  | 'refused'
  | 'certificate'
  | 'protocol-version'
  | 'older-release'
  | 'cluster'
  | 'own-id'
  | 'waiting'
  | 'wrong-node'
  | 'not-a-member'
  | 'departed'
  | 'founding'
  | 'name-shared'
  | 'amnesia'
  | 'history-forked'

export interface PeerRefusal {
  /** A peer with a later version may send a code that is not in the list. */
  readonly code: RefusalCode | (string & {})
  readonly sentence: string
  /**
   * Only for lost data: standing of the node that refuses. The refused node uses it to judge whether to believe the
   * claim.
   */
  readonly standing?: Standing
  /**
   * Only with `not-a-member` and `departed`: index of the newest committed configuration. A node that an earlier
   * configuration holds was removed.
   */
  readonly committedIndex?: number
  /** Only with `history-forked`. */
  readonly fork?: Fork
}

export function encodeHello(hello: Hello): Frame {
  const { id, cluster, appUrl, hasApplication, foundingDigest, to, channel, standing, peerAddress, ownIndex } = hello
  const identity = [cluster, id, to, appUrl, hasApplication, foundingDigest] as const
  const place = [peerAddress, ownIndex, ...testimonyFields(hello.testimony)] as const
  return frame(
    packHeader([controlTypes.hello, ...versionFields, ...identity, channel, ...standingFields(standing), ...place]),
  )
}

export function encodeRefusal({ code, sentence, standing, committedIndex, fork }: PeerRefusal): Frame {
  const accuser = standing === undefined ? [] : standingFields(standing)
  const index = committedIndex === undefined ? [] : [committedIndex]
  const forkIndex = fork === undefined ? [] : [fork.index]
  return frame(
    packHeader([controlTypes.refused, code, sentence.slice(0, maxSentenceLength), ...accuser, ...index, ...forkIndex]),
  )
}

function standingFields({ incarnation, run, currentTerm, lastIndex }: Standing) {
  const former = run.former.length === 0 ? null : run.former.join(separator)
  return [incarnation, run.number, run.id, former, currentTerm, lastIndex] as const
}

export function decodeRefusal(fields: Fields): PeerRefusal {
  const refusal = { code: fields.text('code', maxNameLength), sentence: fields.text('sentence', maxSentenceLength) }
  if (refusal.code === forked) return { ...refusal, fork: { index: fields.integerOrNull('index of the fork') } }
  if (refusal.code === lostData) return { ...refusal, standing: decodeStanding(fields) }
  if (refusal.code !== notAMember && refusal.code !== departedCode) return refusal
  return { ...refusal, committedIndex: fields.integer('committedIndex') }
}

export function decodeHello(fields: Fields): Hello {
  return withDecodedTestimony(fields, {
    cluster: fields.text('cluster', maxNameLength),
    id: fields.text('id', maxNameLength),
    to: fields.text('to', maxNameLength),
    appUrl: fields.textOrNull('appUrl', maxUrlLength),
    hasApplication: fields.boolean('hasApplication'),
    foundingDigest: fields.text('foundingDigest', maxNameLength),
    channel: decodeChannel(fields),
    standing: decodeStanding(fields),
    peerAddress: decodeAddress(fields),
    ownIndex: fields.integer('ownIndex'),
  })
}

/** Reads an address that another node has announced. */
export function decodeAddress(fields: Fields): string {
  const text = fields.text('peerAddress', maxAddressLength)
  if (parseAddress(text, 1) === null) throw new ProtocolError('a greeting announces an address that is not host:port')
  return text
}

function decodeStanding(fields: Fields): Standing {
  return {
    incarnation: fields.text('incarnation', maxRandomIdLength),
    run: decodeRun(fields),
    currentTerm: fields.integer('currentTerm'),
    lastIndex: fields.integer('lastIndex'),
  }
}

function decodeRun(fields: Fields): Run {
  const number = fields.integer('run number')
  const id = fields.text('run', maxRandomIdLength)
  const former = fields.textOrNull('former runs', maxFormerRuns * (maxRandomIdLength + 1))?.split(separator) ?? []
  const isPossible = former.length < number && former.length >= Math.min(number - 1, keptFormerRuns)
  if (former.length > maxFormerRuns || !isPossible || !former.every(isRandomId))
    throw new ProtocolError('a greeting has no valid former runs')
  return { number, id, former }
}

function isRandomId(text: string): boolean {
  return text.length > 0 && text.length <= maxRandomIdLength
}

function decodeChannel(fields: Fields): LinkChannel {
  const name = fields.text('channel', maxNameLength)
  const channel = channels.find((each) => each === name)
  if (channel === undefined) throw new ProtocolError('a greeting is for an unknown channel')
  return channel
}

/** The only refusal that a caller gets before it has proved to be a member. The real reason would help an attacker. */
export const undisclosed: PeerRefusal = { code: 'refused', sentence: 'the log of the refusing node has the reason' }

export const waiting = 'waiting'

export function refuseWaiting(id: NodeId): PeerRefusal {
  return {
    code: waiting,
    sentence: `${id} has an empty data directory, and has not found its cluster yet. It can replace a lost member after a minute`,
  }
}

export function refuseName(id: NodeId): PeerRefusal {
  return {
    code: 'certificate',
    sentence: `its certificate is not for ${id}: issue one whose DNS name is the NODE_ID`,
  }
}

export function refuseNamesake(id: NodeId): PeerRefusal {
  return {
    code: nameShared,
    sentence: `two machines share the name ${nodeName(id)}, and the cluster keeps the first: stop the node that is refused, and keep both data directories`,
  }
}

export function refuseLostData(sentence: string, accuser: Standing): PeerRefusal {
  return { code: lostData, sentence, standing: accuser }
}

/**
 * Completes the verdict of `judgeCaller` or `judgeAnswer`. The sides of a fork may disagree about the members. So a
 * fork goes before a refusal of a non-member, which would stop a node that may hold the last copy of some writes.
 */
export function judgeHistory(
  refusal: PeerRefusal | null,
  { id, to }: Hello,
  findFork: () => Fork | null,
): PeerRefusal | null {
  const isOfCluster = refusal === null || refusal.code === notAMember || refusal.code === departedCode
  const fork = isOfCluster ? findFork() : null
  if (fork === null) return refusal
  const where = fork.index === null ? '' : ` at entry ${fork.index}`
  const sentence = `the histories of ${id} and ${to} have forked${where}: keep both data directories, and run \`raft-sidecar why\``
  return { code: forked, sentence, fork }
}

/** Refuses a node that has no version in common with this one. */
export function refuseVersion(id: NodeId, versions: VersionRange): PeerRefusal {
  const both = `it speaks ${describeVersions(versions)}, this node speaks ${describeVersions(spokenVersions)}`
  return versions.newest < spokenVersions.oldest
    ? { code: 'older-release', sentence: `${both}: ${olderRelease(nodeName(id))}` }
    : { code: tooNew, sentence: `${both}: ${olderRelease('this node')}` }
}

/**
 * Why a caller must be refused, or null. A caller that is not among the known members may have joined after the last
 * entry that this node knows. It is accepted when it knows a newer configuration.
 */
export function judgeCaller(
  own: PeerIdentity,
  hello: Hello,
  isMember: (id: NodeId) => boolean,
  { committedIndex, departed = [] }: KnownConfigurations,
): PeerRefusal | null {
  const { id, to } = hello
  const refusal = judgeCluster(own, hello)
  if (refusal !== null) return refusal
  if (id === own.id)
    return {
      code: 'own-id',
      sentence: `it calls itself ${id}, which is the id of the node it called: give each node its own NODE_ID, and check the members' addresses`,
    }
  if (to !== own.id)
    return {
      code: 'wrong-node',
      sentence: `it looks for ${distinctName(to, own.id)}, this node is ${own.id}: check the members' addresses`,
    }
  const otherFounding = judgeFounding(own, hello)
  if (otherFounding !== null || isMember(id)) return otherFounding
  if (hello.ownIndex > committedIndex) return null
  if (departed.includes(id)) {
    const sentence = `${id} has left the cluster or was lost. If it keeps running, the leader adds it again`
    return { code: departedCode, sentence, committedIndex }
  }
  return {
    code: notAMember,
    sentence: `${id} is not among the members that ${own.id} knows: check its NODE_ID, or add it to the cluster`,
    committedIndex,
  }
}

/** A machine that has replaced another has the same name. */
function distinctName(id: NodeId, other: NodeId): string {
  return id !== other && nodeName(id) === nodeName(other) ? `another node named ${nodeName(id)}` : nodeName(id)
}

/** Why a node that answered must be refused, or null. Throws a ProtocolError when it answered for another channel. */
export function judgeAnswer(
  own: PeerIdentity,
  hello: Hello,
  dialled: NodeId,
  channel: LinkChannel,
): PeerRefusal | null {
  const refusal = judgeCluster(own, hello)
  if (refusal !== null) return refusal
  if (hello.id !== dialled || hello.to !== own.id)
    return {
      code: 'wrong-node',
      sentence: `${dialled} was called by ${own.id}, but ${distinctName(hello.id, dialled)} answered ${distinctName(hello.to, own.id)}: check the members' addresses`,
    }
  if (hello.channel !== channel)
    throw new ProtocolError(`a call for ${channel} was answered with one for ${hello.channel}`)
  return judgeFounding(own, hello)
}

export function judgeCluster(
  own: Pick<PeerIdentity, 'cluster'>,
  { cluster }: { readonly cluster: string },
): PeerRefusal | null {
  if (cluster === own.cluster) return null
  return {
    code: 'cluster',
    sentence: `it belongs to cluster '${cluster}', this node to '${own.cluster}': check CLUSTER and the members' addresses`,
  }
}

function judgeFounding(own: PeerIdentity, { foundingDigest }: Hello): PeerRefusal | null {
  if (foundingDigest === own.foundingDigest) return null
  return {
    code: 'founding',
    sentence: `its cluster has the same name but was founded separately, or restored from another backup (digest ${foundingDigest}, here ${own.foundingDigest}): \`raft-sidecar status\` on both machines says which cluster continues`,
  }
}
