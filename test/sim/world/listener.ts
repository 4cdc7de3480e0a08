// A simulated listener with its database. It may be slow, down or broken, lose answers, and lose its newest commands.
// listeners/inbox.ts checks the requests that it gets.

import type { Exchange } from '../../../src/server/delivery/hooks.ts'
import type { ListenerOutcome } from '../../../src/server/delivery/http/answers.ts'
import type { ListenerRequest } from '../../../src/server/delivery/listener/parts.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { Database } from '../listeners/database.ts'
import { Inbox, isMarked } from '../listeners/inbox.ts'
import { isProbe, type SimHook } from '../listeners/probes.ts'
import type { Member, Surroundings } from '../member.ts'
import type { Random } from './random.ts'
import type { Owner } from './world.ts'

const unavailable = { type: 'failed', kind: 'unavailable', reason: 'it is down', retryAfterMs: null } as const
const lost = { ...unavailable, reason: 'its answer is lost', http: null }

export class SimListener {
  readonly inbox: Inbox
  database = new Database()
  /** Whether its database has ever gone back. */
  hasGoneBack = false
  /** The commands that it has taken from the running node, since its database was last replaced. */
  taken = new Set<number>()
  /** The batches that the running node has had an answer to. */
  answers: (ListenerRequest & { readonly outcome: ListenerOutcome })[] = []
  /** Number of probes that have arrived. */
  probes = 0
  isDown = false
  /** It fails at marked commands. */
  isBroken = false
  delayMs = 0.2
  failureChance = 0
  readonly #around: Surroundings
  readonly #random: Random
  readonly #member: Member
  /** How often it has named a position beyond the leader's log, while no fault could hide that from its node. */
  #timesAhead = 0
  /** The highest `after` of a probe that it has mistaken for its position. It drops the commands up to there. */
  #savedAfter = 0
  /** When its database was last replaced, by the clock of the node's process of that time. */
  #loaded: { readonly owner: Owner | null; readonly atMs: number } | null = null

  constructor(around: Surroundings, member: Member) {
    this.#around = around
    this.#member = member
    this.#random = around.world.random(`listener ${member.id}`)
    this.inbox = new Inbox(around, member)
  }

  /** The newest command that it has taken. */
  get position(): number {
    return this.database.position
  }

  get hasMissed(): boolean {
    return this.inbox.hasMissed
  }

  get savesPosition(): boolean {
    return this.#around.profile.listener !== 'plain'
  }

  get allowsProbes(): boolean {
    return this.#around.profile.probing !== 'no probes'
  }

  /** Its database is durable. */
  restart(): void {}

  heal(): void {
    this.isDown = false
    this.delayMs = 0.2
    this.failureChance = 0
  }

  /** Its database returns to a backup with this number of commands. */
  goBack(count: number): void {
    this.hasGoneBack = true
    this.restore(new Database(this.database.commands.slice(0, count)))
  }

  /** It gets a copy of this database. */
  restore({ commands, position }: Database): void {
    this.database = new Database(commands, position)
    this.inbox.hear(commands)
    this.taken.clear()
    this.#timesAhead = 0
    this.#savedAfter = 0
    this.#loaded = { owner: this.#member.owner, atMs: this.#member.monotonicMs }
    this.#around.world.tell(this.#member.id, `app   gets a database at ${position}`)
  }

  /** It gets what it has missed from somewhere else, so that reads can still be checked. */
  rebuild(position: number): void {
    this.restore(new Database(this.inbox.commandsBetween(0, position), position))
  }

  /** The checks begin again at a position of another history, if the node could not have recognised it. */
  excuseForeignPosition(): void {
    if (!this.#isUndetectable || this.#member.node?.status().listener?.position !== this.position) return
    this.#around.world.excuse('foreign position')
    this.rebuild(this.position)
  }

  /** If the status says that the position was confirmed after the last dump, the database must have that position. */
  checkConfirmed(): void {
    const { id, node, owner, monotonicMs } = this.#member
    if (!this.allowsProbes || !this.savesPosition || this.#loaded === null) return
    const { positionAgeMs = null, position = 0, ownPosition = position } = node?.status().listener ?? {}
    if (positionAgeMs === null || ownPosition === null || ownPosition <= this.position) return
    const loadedMs = this.#loaded.owner === owner ? this.#loaded.atMs : 0
    // The millisecond allows for rounding.
    if (monotonicMs - positionAgeMs <= loadedMs + 1) return
    const claim = `${id} has confirmed ${ownPosition} ${positionAgeMs} ms ago, but the database is at ${this.position}`
    this.#around.world.violated('a confirmed position is not stale', claim)
  }

  hookFor(owner: Owner): SimHook {
    const { world } = this.#around
    const latencyMs = () => this.delayMs * (0.5 + this.#random.exponential(0.5))
    this.taken = new Set()
    this.answers = []
    return {
      post: (request) =>
        new Promise((resolve) => {
          const { after, isMissed, through } = request
          this.#member.tellCommitIndex()
          this.inbox.check(request)
          // The node may have another history by the time that the request arrives.
          const commands = request.commands.map((command) => this.inbox.entryAt(command.index) ?? command)
          const earlier = isMissed ? this.inbox.commandsBetween(0, through) : []
          world.after(world.nature, latencyMs(), () => {
            if (isProbe(request)) this.probes++
            const outcome = this.#take({ after, isMissed, commands }, earlier)
            if (owner.isAlive && (outcome.type === 'acknowledged' || outcome === lost))
              for (const { index } of commands) this.taken.add(index)
            if (world.trace.isTold) {
              const what = isProbe(request) ? 'a probe' : `${commands.map(({ index }) => index)} after ${after}`
              world.tell(
                this.#member.id,
                `app   gets ${what}${isMissed ? ', missed' : ''}: ${outcome.type}, at ${this.position}`,
              )
            }
            // Slow answers let commands, barriers and dumps come while a probe is in progress.
            const extraMs = isProbe(request) && this.#random.chance(0.5) ? this.#random.exponential(20) : 0
            world.after(owner, latencyMs() + extraMs / world.pace, () => {
              if (!isProbe(request)) this.answers.push({ ...request, outcome })
              resolve({ ...outcome, ...this.#headerOf(outcome) })
            })
          })
        }),
    }
  }

  /** Under `auto`, a listener that takes probes says so when it acknowledges a request. */
  #headerOf({ type }: ListenerOutcome): Exchange {
    const asksForProbes = this.#around.profile.isProbeAuto && this.allowsProbes && type === 'acknowledged'
    return asksForProbes ? { http: { status: 204, retryAfter: null, body: '', takesProbes: true } } : {}
  }

  /** Code that expects at least one command crashes, or takes `after` for its position. */
  #stumble(after: number): ListenerOutcome {
    if (this.#random.chance(0.5)) return lost
    this.#savedAfter = Math.max(this.#savedAfter, after)
    return { type: 'acknowledged' }
  }

  /** `earlier` are the commands before a request that says `missed`. */
  #take({ after, isMissed, commands }: ListenerRequest, earlier: readonly Entry[]): ListenerOutcome {
    if (this.isDown || this.#random.chance(this.failureChance)) return unavailable
    if (commands.length === 0 && !this.allowsProbes) return this.#stumble(after)
    const isAfterGap = isMissed && commands.length > 0 && after > this.position
    const acceptsGap = isAfterGap && this.#around.profile.listener !== 'stamped'
    if (this.savesPosition && after !== this.position && !acceptsGap) return this.#namePosition()
    if (this.isBroken && commands.some(isMarked)) return { ...unavailable, reason: 'it is broken' }
    if ((earlier.at(-1)?.index ?? 0) > this.position) {
      this.restore(new Database(earlier))
      this.#around.world.reached('listener accepted a gap')
    }
    this.inbox.hear([...earlier, ...commands])
    for (const command of commands)
      if (command.index > Math.max(this.position, this.#savedAfter)) this.database.apply(command)
    return this.#random.chance(this.failureChance) ? lost : { type: 'acknowledged' }
  }

  #namePosition(): ListenerOutcome {
    const { profile, disks, isHealed, world } = this.#around
    const { position, last } = this.database
    const leader = this.#member.node?.leader()?.id
    const isCalm = isHealed() || profile.faults.size === 0
    if (this.#around.aftermath.hasBegun && this.#isForeign) world.reached('listener named another history')
    if (isCalm && leader && position > 0 && !disks.branches.entryAt(leader, position)) this.#timesAhead++
    return {
      type: 'elsewhere',
      position,
      ...(profile.listener === 'stamped' && last && { timestampMs: last.timestampMs }),
    }
  }

  get #isForeign(): boolean {
    const { last } = this.database
    return this.savesPosition && last !== null && last !== this.inbox.entryAt(last.index)
  }

  /** Its position belongs to another history, but the node's log has passed it, and no timestamp shows that. */
  get #isUndetectable(): boolean {
    // The node checks the first of these answers before it asks again.
    if (!this.#isForeign || this.#timesAhead > 1) return false
    const { position, last } = this.database
    const isInLog = position >= (this.#member.node?.status().firstIndex ?? 0)
    const differs = last?.timestampMs !== this.inbox.entryAt(position)?.timestampMs
    return !(this.#around.profile.listener === 'stamped' && isInLog && differs)
  }
}
