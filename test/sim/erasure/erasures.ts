// Requests erasures, and checks what their answers promise. Once an answer has cleared a member, no file of
// that member may hold a mark that was deleted before the erasure. A complete erasure also clears all later members.

import { basename } from 'node:path'
import { describeErasure } from '../../../src/server/node/status/erasure-holders.ts'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import type { Erasure } from '../../../src/server/status/erasure.ts'
import { isReplacedStateName } from '../../../src/server/storage/replaced-states.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { StoreResult } from '../../../src/server/store/store.ts'
import { Requests } from '../instances/requests.ts'
import type { Member } from '../member.ts'
import type { Site, Watcher } from '../site.ts'
import { contentsOf, marksIn } from './marks.ts'

/** A disk that was set back. Reports from before that moment say nothing about its files. */
interface OldDisk {
  /** The commit index at that moment. */
  readonly sinceIndex: number
  /** The newest erasure that the member has completed on this disk. */
  clearedIndex: number
}

export class Erasures implements Watcher {
  /** The last answer about an erasure. */
  holders: Erasure['holders'] = []
  /** The newest erasure that was reported as complete. */
  completeIndex = 0
  readonly #site: Site
  readonly #requests: Requests
  /** For each deleted mark: an entry after which neither the store nor the application has it. */
  readonly #deleted = new Map<string, number>()
  /** The newest erasure for which an answer has cleared each member. */
  readonly #cleared = new Map<Member, number>()
  readonly #oldDisks = new Map<Member, OldDisk>()
  #commitIndex = 0

  constructor(site: Site) {
    this.#site = site
    this.#requests = new Requests(site, site.world.random('erasures'))
    site.watchers.push(this)
  }

  /** On the slowest disks, a request takes over a second, so impatient repeats would only queue up. */
  get timeoutMs(): number {
    return (this.#site.isHealed ? 3000 : 1000) * this.#site.world.pace
  }

  committed(): void {
    this.#noteOldDisks()
    this.#commitIndex = this.#site.invariants.commitIndex
  }

  deleted(marks: readonly string[], index: number): void {
    for (const mark of marks) this.#deleted.set(mark, index)
  }

  /** Begins an erasure, and follows it while `isPatient` is true. Resolves with whether it is complete. */
  async erase(isPatient = () => true): Promise<boolean> {
    const index = await this.#begin()
    while (this.completeIndex < index && isPatient()) {
      await this.#requests.pause(30)
      await this.#ask(index)
      this.check()
    }
    return this.completeIndex >= index
  }

  check(): void {
    const { world, members, aftermath } = this.#site
    if (aftermath.hasBegun) return
    this.#noteOldDisks()
    for (const member of members) {
      const ofAll = member.isMember || member.hasDeparted ? this.completeIndex : 0
      const index = Math.max(this.#cleared.get(member) ?? 0, ofAll)
      if (index === 0) continue
      for (const { path, bytes } of contentsOf(member)) {
        for (const mark of marksIn(bytes)) {
          const deletedIndex = this.#deleted.get(mark) ?? index
          if (deletedIndex >= index) continue
          if ((this.#oldDisks.get(member)?.clearedIndex ?? index) < deletedIndex) world.excuse('erased data returns')
          else if (isReplacedStateName(basename(path)) && member.app?.wentBackBefore(deletedIndex))
            world.excuse('application goes back')
          else
            world.violated(
              'erased data is gone',
              `${path} holds ${mark}, deleted at ${deletedIndex}, erased at ${index}`,
            )
        }
      }
    }
  }

  async #begin(): Promise<number> {
    const command = { kind: 'store', payload: encodeStoreCommand({ op: 'erase' }) } as const
    for (;;) {
      await this.#requests.pause(20)
      const answer = await this.#requests.ask(reachable(this.#site), (node) => node.propose(command, this.timeoutMs))
      if (answer !== null && (answer.result as StoreResult).ok) return answer.index
    }
  }

  async #ask(index: number): Promise<void> {
    const answer = await this.#requests.ask(reachable(this.#site), async (node) => {
      const listed = node.status().members.map(({ id }) => id)
      return { asked: node.id, listed, ...(await describeErasure(node, index, this.timeoutMs)) }
    })
    if (answer === null) return
    const { world, members, isHealed } = this.#site
    const { asked, listed, holders } = answer
    this.holders = holders
    if (world.trace.isTold) world.tell(asked, `ERASURE ${index} has the holders ${JSON.stringify(holders)}`)
    this.#noteOldDisks()
    if (holders.length === 0) {
      world.reached(isHealed ? 'erasure completed after the faults' : 'erasure completed amid faults')
      this.completeIndex = Math.max(this.completeIndex, index)
    }
    for (const name of listed.filter((name) => !holders.some(({ id }) => id === name))) {
      // An answer has only names, and a node that is behind may mean a machine that was replaced since.
      const [member, namesake] = members.filter(({ id }) => nodeName(id) === name)
      if (member !== undefined && namesake === undefined) this.#clear(member, index, member.id === asked)
    }
    for (const member of members) if (holders.length === 0 && member.isMember) this.#clear(member, index, false)
  }

  #clear(member: Member, index: number, isOwnAnswer: boolean): void {
    const { world } = this.#site
    this.#cleared.set(member, Math.max(this.#cleared.get(member) ?? 0, index))
    if (member.disk.hasRotted) world.reached('damaged disk erased')
    const old = this.#oldDisks.get(member)
    if (old === undefined || index <= old.clearedIndex || (index <= old.sinceIndex && !isOwnAnswer)) return
    old.clearedIndex = index
    world.reached('disk that went back erased')
  }

  #noteOldDisks(): void {
    for (const member of this.#site.members) {
      if (member.hasForgotten && !this.#oldDisks.has(member))
        this.#oldDisks.set(member, { sinceIndex: this.#commitIndex, clearedIndex: 0 })
    }
  }
}

/** A paused process would answer a request only later. */
export function reachable({ members }: Site): readonly Member[] {
  return members.filter(({ isMember, owner }) => isMember && owner?.isPaused === false)
}
