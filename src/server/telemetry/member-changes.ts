// The members and their changes in words, for the log. The text stays short with 200 members.

import { some } from '../../common/words.ts'
import { type Configuration, type Member, nodeName } from '../raft/configuration.ts'

const maxNames = 9

const becomes: Readonly<Record<Member['role'], string>> = {
  voter: 'promoted to voter',
  standby: 'standing by',
  joining: 'joining',
  learner: 'demoted to learner',
}

export function describeMembers({ members }: Configuration): string {
  const named = members.filter(({ role }) => role === 'voter' || members.length <= maxNames)
  const names = named.map(({ id, role }) => (role === 'voter' ? nodeName(id) : `${nodeName(id)} (${role})`))
  const rest = members.length - named.length
  return names.join(', ') + (rest === 0 ? '' : `, and ${rest} without a vote`)
}

/** A snapshot brings many changes at once. Empty when nothing differs. */
export function describeChanges(before: Configuration, after: Configuration): string {
  const names = new Map<string, string[]>()
  const note = (change: string, { id }: Member) => names.getOrInsert(change, []).push(nodeName(id))
  const earlier = new Map(before.members.map((member) => [member.id, member]))
  const later = new Set(after.members.map(({ id }) => id))
  for (const member of before.members.filter(({ id }) => !later.has(id)))
    note(after.departed?.some(({ id }) => id === member.id) ? 'left' : 'removed', member)
  for (const member of after.members)
    for (const change of changesOf(earlier.get(member.id), member)) note(change, member)
  const changes = [...names].map(([change, all]) => `${some(all, maxNames)} ${change}`)
  if (after.maxVoters !== undefined && after.maxVoters !== before.maxVoters)
    changes.push(`at most ${after.maxVoters} vote`)
  return changes.join('; ')
}

function changesOf(before: Member | undefined, { role, peerAddress, lostAtMs }: Member): readonly string[] {
  if (before === undefined) return [role === 'joining' ? 'added' : `added as ${role}`]
  const wasLost = before.lostAtMs !== undefined
  return [
    ...(wasLost === (lostAtMs !== undefined) ? [] : [wasLost ? 'returned' : 'lost']),
    ...(before.role === role ? [] : [becomes[role]]),
    ...(before.peerAddress === peerAddress ? [] : [`moved to ${peerAddress}`]),
  ]
}
