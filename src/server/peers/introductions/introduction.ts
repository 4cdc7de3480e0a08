// How a node with an empty data directory finds its cluster. It introduces itself to every address that it knows, and
// each node answers what it is: a member, or a node that waits, too. One connection carries one introduction and its
// answer.

import type { ClusterState } from '../../node/ports.ts'
import { type Configuration, type Member, memberRoles } from '../../raft/configuration.ts'
import type { EntryId, NodeId } from '../../raft/entry.ts'
import { decodeAddress, maxNameLength, maxRandomIdLength, maxSentenceLength } from '../handshake/handshake.ts'
import { versionFields } from '../handshake/protocol-version.ts'
import { type Frame, frame, ProtocolError } from '../wire/frames.ts'
import { controlTypes, type Fields, maxUint48, packHeader } from '../wire/header.ts'

/** More members than any cluster is founded with. */
const maxMembers = 64

export interface Introduction {
  readonly cluster: string
  /** NODE_ID of the sender. */
  readonly name: string
  /** Random id of the sender's data directory. */
  readonly incarnation: string
  readonly peerAddress: string
  /** Whether the sender asks to be added to the cluster. Otherwise it only asks what the other node is. */
  readonly wantsToJoin: boolean
}

/** How a cluster began. The same on every member, also on those that joined later. */
export interface Founding {
  /** Identifies the cluster. */
  readonly digest: string
  /** The configuration before the first entry of the log. */
  readonly configuration: Configuration
  /**
   * Incarnations of the founding members' data directories. Empty when the cluster began with earlier data, or was
   * founded by an earlier version.
   */
  readonly founders: Readonly<Record<NodeId, string>>
  /** The log begins after this entry. Both numbers are 0 when the cluster was founded by an earlier version. */
  readonly after: EntryId
}

/** A node that has no cluster yet. */
export interface WaitingNode {
  readonly type: 'waiting'
  readonly name: string
  readonly incarnation: string
  /** Digest of the names in MEMBERS. Null when the node only joins and never founds a cluster. */
  readonly membersDigest: string | null
  readonly unixMs: number
  readonly freeBytes: number
}

export interface MemberNode {
  readonly type: 'member'
  readonly id: NodeId
  readonly founding: Founding
  /** Null when the member is still starting. */
  readonly cluster: ClusterState | null
  /** Set when the node that introduced itself has become a member. */
  readonly joined: { readonly id: NodeId; readonly index: number } | null
  /** Why the node that asked to join was not added. */
  readonly refusal: string | null
  /** Id of its current run. Missing while the member is still starting. */
  readonly runId?: string
}

export type NodeAnswer = WaitingNode | MemberNode

export function encodeIntroduction(introduction: Introduction): Frame {
  const { cluster, name, incarnation, peerAddress, wantsToJoin } = introduction
  const fields = [cluster, name, incarnation, peerAddress, wantsToJoin] as const
  return frame(packHeader([controlTypes.introduction, ...versionFields, ...fields]))
}

export function decodeIntroduction(fields: Fields): Introduction {
  return {
    cluster: fields.text('cluster', maxNameLength),
    name: fields.text('name', maxNameLength),
    incarnation: fields.text('incarnation', maxRandomIdLength),
    peerAddress: decodeAddress(fields),
    wantsToJoin: fields.boolean('wantsToJoin'),
  }
}

export function encodeAnswer(answer: NodeAnswer): Frame {
  const begin = [controlTypes.answer, ...versionFields, answer.type] as const
  if (answer.type === 'waiting') {
    const { name, incarnation, membersDigest, unixMs, freeBytes } = answer
    const resources = [Math.floor(unixMs), Math.min(freeBytes, maxUint48)] as const
    // Without the last field, a founder of the previous release would begin the log at 0.
    return frame(packHeader([...begin, name, incarnation, membersDigest, ...resources, true]))
  }
  const { id, founding, cluster, joined, refusal, runId } = answer
  const { digest, configuration, founders, after } = founding
  const members = configuration.members.flatMap((member) => [
    member.id,
    member.peerAddress,
    member.role,
    founders[member.id] ?? null,
  ])
  const outcome = [joined?.id ?? null, joined?.index ?? null, refusal?.slice(0, maxSentenceLength) ?? null] as const
  const state = [cluster?.voters ?? null, cluster?.configurationIndex ?? null, cluster?.hasQuorum ?? false] as const
  const later = [after.index, after.term, ...state, cluster?.last?.index ?? null, cluster?.last?.term ?? null] as const
  const fields = [...begin, id, digest, ...outcome, configuration.members.length, ...members, ...later] as const
  return frame(packHeader(runId === undefined ? fields : [...fields, runId]))
}

export function decodeAnswer(fields: Fields): NodeAnswer {
  const type = fields.text('type', maxNameLength)
  if (type === 'waiting') {
    return {
      type,
      name: fields.text('name', maxNameLength),
      incarnation: fields.text('incarnation', maxRandomIdLength),
      membersDigest: fields.textOrNull('membersDigest', maxNameLength),
      unixMs: fields.integer('unixMs'),
      freeBytes: fields.integer('freeBytes'),
    }
  }
  if (type !== 'member') throw new ProtocolError('an answer to an introduction has an unknown type')
  const id = fields.text('id', maxNameLength)
  const digest = fields.text('digest', maxNameLength)
  const joinedId = fields.textOrNull('joinedId', maxNameLength)
  const joinedIndex = fields.integerOrNull('joinedIndex')
  const refusal = fields.textOrNull('refusal', maxSentenceLength)
  const joined = joinedId === null || joinedIndex === null ? null : { id: joinedId, index: joinedIndex }
  const member = { id, joined, refusal, founding: decodeFounding(fields, digest), cluster: decodeState(fields) }
  return { type, ...member, ...(fields.hasMore && { runId: fields.text('runId', maxRandomIdLength) }) }
}

function decodeState(fields: Fields): ClusterState | null {
  const voters = fields.integerOrNull('voters')
  const configurationIndex = fields.integerOrNull('configurationIndex')
  const hasQuorum = fields.boolean('hasQuorum')
  const index = fields.integerOrNull('lastIndex')
  const term = fields.integerOrNull('lastTerm')
  const last = index === null || term === null ? null : { index, term }
  return voters === null || configurationIndex === null ? null : { voters, configurationIndex, hasQuorum, last }
}

function decodeFounding(fields: Fields, digest: string): Founding {
  const members: Member[] = []
  const founders: Record<NodeId, string> = {}
  for (let left = fields.integer('members', maxMembers); left > 0; left--) {
    const id = fields.text('id', maxNameLength)
    const peerAddress = decodeAddress(fields)
    const name = fields.text('role', maxNameLength)
    const role = memberRoles.find((each) => each === name)
    if (role === undefined) throw new ProtocolError('an answer to an introduction has a member with an unknown role')
    members.push({ id, peerAddress, role })
    const incarnation = fields.textOrNull('incarnation', maxRandomIdLength)
    if (incarnation !== null) founders[id] = incarnation
  }
  const after = { index: fields.integer('afterIndex'), term: fields.integer('afterTerm') }
  return { digest, configuration: { members }, founders, after }
}
