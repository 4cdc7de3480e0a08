// The simulated operator follows the advice of an incomplete erasure. It never removes a member with an intact disk, so
// each such member must complete the erasure.

import { MembershipError } from '../../../src/server/base/errors.ts'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import type { Erasure } from '../../../src/server/status/erasure.ts'
import { followAdvice } from '../listeners/advice.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'

/** Simulated time between two rounds of remedies. In it, a node with a damaged or old disk can start and report. */
const roundMs = 1000

export class Remedies {
  readonly #site: Site
  readonly #repair: (member: Member) => void
  #nextMs: number

  constructor(site: Site, repair: (member: Member) => void) {
    this.#site = site
    this.#repair = repair
    this.#nextMs = site.world.nowMs + roundMs
  }

  apply(holders: Erasure['holders']): void {
    const { world, members, invariants } = this.#site
    for (const member of members) followAdvice(member, members)
    if (world.nowMs < this.#nextMs) return
    this.#nextMs = world.nowMs + roundMs
    for (const { id: name, reason, remedy } of holders) {
      const member = this.#memberNamed(name)
      if (remedy?.includes('raft-sidecar remove')) this.#bringBackOrRemove(name, member)
      if (member !== undefined && remedy?.includes('how to repair')) this.#repair(member)
      const repair = member && invariants.model.application.of(member.id).repair
      if (member !== undefined && repair?.state !== 'running') void this.#deleteCopies(member, reason)
    }
  }

  #memberNamed(name: string): Member | undefined {
    return this.#site.members.find(
      ({ id, isMember, hasDeparted }) => nodeName(id) === name && (isMember || hasDeparted),
    )
  }

  /** Without a member, the operator has added a machine, missed the answer, and never started it. */
  #bringBackOrRemove(name: string, member: Member | undefined): void {
    const { world, leader } = this.#site
    const isDamaged = member !== undefined && (member.disk.hasRotted || member.hasForgotten)
    if (member !== undefined && !member.hasRefused && !isDamaged) {
      member.switchOn()
      return
    }
    if (isDamaged) world.excuse('damaged disk')
    world.tell('', `REMOVE ${name}`)
    leader?.node?.changeMembers({ kind: 'remove', name }, roundMs * world.pace, false).catch((error: unknown) => {
      if (!(error instanceof MembershipError)) throw error
      world.tell('', `      ${error.message}`)
    })
  }

  /** Deletes the states that repairs have replaced, if the reason names them. */
  async #deleteCopies({ id, disk }: Member, reason: string): Promise<void> {
    const files = disk.of(this.#site.world.nature)
    const paths = reason.match(/\/\S+\/replaced-state-\d+/g)?.filter((path) => disk.files.has(path)) ?? []
    if (paths.length === 0) return
    for (const path of paths) await files.remove(path)
    await files.syncDirectory(`/${id}`)
    this.#site.world.reached('replaced state deleted for an erasure')
  }
}
