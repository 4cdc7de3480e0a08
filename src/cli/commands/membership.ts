// The commands that change the members of the cluster.

import { setTimeout as delay } from 'node:timers/promises'
import { plural } from '../../common/words.ts'
import type { Client, Member, MembershipOptions, MembershipResponse } from '../../js/client/client.ts'
import { isLost } from '../../server/status/member-state.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'
import { columns } from '../terminal.ts'
import type { TimeoutOption } from './commands.ts'
import { byZone, fewMembers, progressOf, zoneOf } from './member-table.ts'

export interface ChangeOptions extends TimeoutOption {
  readonly dryRun?: boolean
}

interface AddOptions extends ChangeOptions {
  readonly force?: boolean
}

export interface RemoveOptions extends ChangeOptions {
  readonly lost?: boolean
}

const pollMs = 500
const unchanged = 'Nothing was changed. The leader would accept the change'

const roleTexts: Readonly<Record<Member['role'], string>> = {
  voter: 'is a voter',
  standby: 'stands by: it serves its application, and gets a vote when the cluster needs one',
  learner: 'is a learner',
  joining: 'is catching up',
}

/** Then yields the progress of the new member, until it has caught up. */
export async function* addMember(client: Client, peerAddress: string, options: AddOptions): AsyncGenerator<Printed> {
  const added = await client.addMember(peerAddress, { ...membershipOptions(options), force: options.force ?? false })
  const id = added.members.find((member) => member.peerAddress === peerAddress)?.id
  yield printed(added, `${id ?? peerAddress} is a member`, options.dryRun)
  for (let last = ''; options.dryRun !== true; await delay(pollMs)) {
    const member = (await client.members()).find((each) => each.id === id)
    if (member === undefined) return
    if (isLost(member)) {
      const message = `${id} was added, but has stopped answering. On its machine, run \`raft-sidecar status\``
      throw new CliFailure(cliExitCodes.refused, 'member-unreachable', message)
    }
    const isJoining = member.role === 'joining'
    const text = `${id} ${roleTexts[member.role]}${isJoining ? `, lag: ${progressOf(member)}` : ''}`
    if (text !== last) yield { json: member, text }
    if (!isJoining) return
    last = text
  }
}

export async function promote(client: Client, id: string, options: ChangeOptions): Promise<Printed> {
  await knownAmong(client, [id])
  return printed(await client.promoteMember(id, membershipOptions(options)), `${id} ${roleTexts.voter}`, options.dryRun)
}

export async function demote(client: Client, id: string, options: ChangeOptions): Promise<Printed> {
  await knownAmong(client, [id])
  const changed = await client.demoteMember(id, membershipOptions(options))
  return printed(changed, `${id} ${roleTexts.learner}`, options.dryRun)
}

/** Removes one member after the other, and stops at the first refusal. Only the last answer lists the members. */
export async function* removeMembers(
  client: Client,
  given: readonly string[],
  options: RemoveOptions,
): AsyncGenerator<Printed> {
  const { lost = false, dryRun = false } = options
  if (lost === given.length > 0) throw usageError('Give either the names of members or --lost')
  const known = lost ? (await client.members()).filter(isLost) : await knownAmong(client, given)
  const ids = lost ? known.map(({ id }) => id) : [...new Set(given)]
  if (ids.length === 0) yield { text: 'There is nothing to change: no member is lost' }
  if (dryRun && known.filter(({ role }) => role === 'voter').length > 1)
    throw usageError('--dry-run can check only one voter, because its removal changes the majority. Name one at a time')
  for (const id of ids) {
    const changed = await client.removeMember(id, membershipOptions(options))
    const isKnown = known.some((member) => member.id === id)
    const done = isKnown ? `${id} was removed` : `${id} is not a member`
    if (dryRun && !isKnown) yield { json: changed, text: `There is nothing to change: ${id} is not a member` }
    else if (dryRun && ids.length > 1)
      yield { json: changed, text: `Nothing was changed. The leader would remove ${id}` }
    else if (id === ids.at(-1)) yield printed(changed, done, dryRun)
    else yield { json: changed, text: done }
  }
}

/** Sets the limit, or shows it with the voters. */
export async function voterLimit(client: Client, limit: number | undefined, options: ChangeOptions): Promise<Printed> {
  if (limit !== undefined) {
    const changed = await client.setMaxVoters(limit, membershipOptions(options))
    const done = `From now on, at most ${limit} members vote. In a few seconds, \`raft-sidecar voters\` shows which`
    return { json: changed, text: [options.dryRun ? unchanged : done, toleranceOf(changed)].join('\n') }
  }
  if (options.dryRun) throw usageError('--dry-run needs a number, as in `raft-sidecar voters 7 --dry-run`')
  const { members, maxVoters } = await client.status()
  const voting = members.filter(({ role }) => role === 'voter')
  const spare = members.filter(({ role, reachable }) => role === 'standby' && reachable)
  const rule =
    maxVoters === null ? 'The cluster has no limit yet' : `The cluster keeps an odd number, at most ${maxVoters}`
  const rows = voting.map((voter) => [
    voter.id,
    zoneOf(voter),
    voter.leader ? 'leads' : voter.reachable ? 'follows' : 'UNREACHABLE',
  ])
  const lines = [
    `Voters: ${voting.length} of ${members.length} members. ${rule}.`,
    '',
    ...columns([['VOTER', 'ZONE', 'STATE'], ...rows]),
    ...(spare.length === 0 ? [] : ['', `${plural(spare.length, 'stands', 'stand')} by${byZone(spare)}`]),
  ]
  return { json: { maxVoters, voters: voting }, text: lines.join('\n') }
}

/**
 * Returns the members with these names. A member that was removed before is gone, so removing it again succeeds. But a
 * name that differs from that of a member only in case or separators is a mistake, and the member would stay.
 */
async function knownAmong(client: Client, ids: readonly string[]): Promise<readonly Member[]> {
  const impossible = ids.find((id) => !/^[\w.-]+$/.test(id))
  if (impossible !== undefined)
    throw usageError(
      `No member can have the id ${JSON.stringify(impossible)}: \`raft-sidecar members --all\` lists all of them`,
    )
  const letters = (name: string) => name.toLowerCase().replace(/[._-]/g, '')
  const members = await client.members()
  for (const id of ids.filter((each) => !members.some((member) => member.id === each))) {
    const meant = members.find((member) => letters(member.id) === letters(id))
    if (meant === undefined) continue
    const message = `${id} is not a member, and nothing was changed: did you mean ${meant.id}?`
    throw new CliFailure(cliExitCodes.refused, 'unknown-member', message)
  }
  return members.filter(({ id }) => ids.includes(id))
}

function printed(changed: MembershipResponse, done: string, isDryRun = false): Printed {
  const { members, maxVoters } = changed
  const named = members.filter(({ role }) => role === 'voter' || members.length <= fewMembers)
  const names = named.map(({ id, role }) => (role === 'voter' ? id : `${id} (${role})`))
  if (named.length < members.length) names.push(`and ${members.length - named.length} without a vote`)
  const again = `The leader may then choose the voters again, to keep an odd number up to ${maxVoters}: see \`raft-sidecar voters\``
  const lines = [
    isDryRun ? unchanged : done,
    `Members after the change: ${names.join(', ')}`,
    ...(mayChooseAgain(changed) ? [again] : []),
    toleranceOf(changed),
  ]
  return { json: changed, text: lines.join('\n') }
}

function toleranceOf({ tolerance: { before, during, after } }: MembershipResponse): string {
  return `Failures that the cluster survives: ${before} before the change, ${during} during it, ${after} after it`
}

/** The answer does not say which of the members that stand by are fit to vote. */
function mayChooseAgain({ members, maxVoters }: MembershipResponse): boolean {
  const count = (wanted: Member['role']) => members.filter(({ role }) => role === wanted).length
  const [voting, spare] = [count('voter'), count('standby')]
  if (maxVoters === null || voting + spare < 3) return false
  return voting % 2 === 0 || voting > maxVoters || (voting < maxVoters && spare >= 2)
}

function membershipOptions({ timeout, dryRun = false }: ChangeOptions): MembershipOptions {
  return { timeoutMs: timeout, dryRun }
}
