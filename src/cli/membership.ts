// The commands that change the members of the cluster.

import { setTimeout as delay } from 'node:timers/promises'
import type { Client, MembershipOptions, MembershipResponse } from '../client/client.ts'
import type { TimeoutOption } from './commands.ts'
import { cliExitCodes } from './exit-codes.ts'
import { CliFailure, usageError } from './failure.ts'
import { progressOf } from './member-table.ts'
import type { Printed } from './sidecar-call.ts'

export interface ChangeOptions extends TimeoutOption {
  readonly dryRun?: boolean
}

export interface AddOptions extends ChangeOptions {
  readonly force?: boolean
}

const pollMs = 500

/** Then yields the progress of the new member, until it is a voter. */
export async function* addMember(client: Client, peerAddress: string, options: AddOptions): AsyncGenerator<Printed> {
  const added = await client.addMember(peerAddress, { ...membershipOptions(options), force: options.force ?? false })
  const id = added.members.find((member) => member.peerAddress === peerAddress)?.id
  yield printed(added, `${id ?? peerAddress} is a member`, options.dryRun)
  for (let last = ''; options.dryRun !== true; await delay(pollMs)) {
    const member = (await client.members()).find((each) => each.id === id)
    if (member === undefined) return
    const isJoining = member.role === 'joining'
    const text = isJoining ? `${id} is catching up, lag: ${progressOf(member)}` : `${id} is a ${member.role}`
    if (text !== last) yield { json: member, text }
    if (!isJoining) return
    last = text
  }
}

const results = {
  removeMember: 'is not a member',
  promoteMember: 'is a voter',
  demoteMember: 'is a learner',
}

export function changeMember(change: keyof typeof results) {
  return async (client: Client, id: string, options: ChangeOptions): Promise<Printed> => {
    const isKnown = await refuseMisspelt(client, id)
    const changed = await client[change](id, membershipOptions(options))
    if (options.dryRun && !isKnown) return { json: changed, text: `There is nothing to change: ${id} is not a member` }
    return printed(changed, `${id} ${results[change]}`, options.dryRun)
  }
}

/**
 * Returns whether there is such a member. A member that was removed before is gone, so removing it again succeeds. But
 * a name that differs from that of a member only in case or separators is a mistake, and the member would stay.
 */
async function refuseMisspelt(client: Client, id: string): Promise<boolean> {
  if (!/^[\w.-]+$/.test(id))
    throw usageError(`No member can have the id ${JSON.stringify(id)}: \`raft-sidecar members\` lists all of them`)
  const letters = (name: string) => name.toLowerCase().replace(/[._-]/g, '')
  const ids = (await client.members()).map((member) => member.id)
  if (ids.includes(id)) return true
  const meant = ids.find((each) => letters(each) === letters(id))
  if (meant === undefined) return false
  const message = `${id} is not a member, and nothing was changed: did you mean ${meant}?`
  throw new CliFailure(cliExitCodes.refused, 'unknown-member', message)
}

function printed(changed: MembershipResponse, done: string, isDryRun = false): Printed {
  const { before, during, after } = changed.tolerance
  const members = changed.members.map(({ id, role }) => (role === 'voter' ? id : `${id} (${role})`))
  const lines = [
    isDryRun ? 'Nothing was changed. The leader would accept the change' : done,
    `Members after the change: ${members.join(', ')}`,
    `Failures that the cluster survives: ${before} before the change, ${during} during it, ${after} after it`,
  ]
  return { json: changed, text: lines.join('\n') }
}

function membershipOptions({ timeout, dryRun = false }: ChangeOptions): MembershipOptions {
  return { timeoutMs: timeout, dryRun }
}
