// What a repair promises when the log says that it is done: the replaced state is in a file, and the wrong state is
// gone from the application and from its node's snapshot, so that no restart brings it back.

import type { AppInstance } from '../../../src/server/store/application.ts'
import { decodeState } from '../invariants/state-text.ts'
import type { Member } from '../member.ts'
import type { Site, Watcher } from '../site.ts'

export class Repairs implements Watcher {
  readonly #site: Site
  /** The entries that began the repairs which are done. */
  readonly #done = new Set<number>()
  /** The members that had the right rules when their repair began, by its entry. */
  readonly #hadRightRules = new Map<number, boolean>()
  readonly #cured = new Set<Member>()

  constructor(site: Site) {
    this.#site = site
  }

  committed(): void {
    for (const instance of this.#site.invariants.model.application.instances) this.#follow(instance)
    this.check()
  }

  /** A repaired instance can rightly become wrong again only by a snapshot of another wrong instance. */
  check(): void {
    const { world, invariants } = this.#site
    for (const { id, app, hasFlawedSnapshot } of this.#cured) {
      if (invariants.instances.flawed.size > 1 || !(app?.flaw || hasFlawedSnapshot)) continue
      world.violated('a repair ends the wrong state', `${id} has it in its ${app?.flaw ? 'application' : 'snapshot'}`)
    }
  }

  #follow({ member: id, repair }: AppInstance): void {
    if (repair === null || this.#done.has(repair.index)) return
    const { world, invariants } = this.#site
    const member = this.#site.memberOf(id) as Member
    if (!this.#hadRightRules.has(repair.index)) this.#hadRightRules.set(repair.index, !member.app?.hasWrongRules)
    if (repair.state !== 'done') return
    this.#done.add(repair.index)
    world.reached('instance repaired')
    const bytes = member.disk.durableFiles.get(repair.detail ?? '')?.durable.bytes
    if (bytes === undefined || decodeState(bytes.toString()) === null)
      world.violated('a repair saves the state that it replaces', `${id} has no whole file ${repair.detail}`)
    if (invariants.instances.flawed.has(id) && this.#hadRightRules.get(repair.index)) this.#cured.add(member)
  }
}
