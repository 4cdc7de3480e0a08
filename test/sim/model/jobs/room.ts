// The rules of a full store: which writes pass, which family leads, and what starts while room is short. The store
// chooses the order of the deletions and starts in one entry, and each changes its size. So a start is judged only if
// room was short, or not short, in any such order.

import { since } from '../../../../src/common/cluster-version.ts'
import type { StoreView } from '../../../../src/server/store/store.ts'
import type { Findings } from '../findings.ts'
import type { ModelFamilies } from './families.ts'
import { hasBegun, isOpen, type Job, type Run, waitsBytes } from './job.ts'
import type { ModelQueue } from './queue.ts'

/** A transaction of running attempts, or one that only sends messages. */
export interface Write {
  readonly writers: readonly Job[]
  readonly receivers: readonly Job[]
  readonly bytes: number
  /** What remains of `bytes` when the jobs that it ends are deleted. */
  readonly lastingBytes: number
  readonly isProgress: boolean
}

interface Surroundings {
  readonly version: number
  readonly sizeBytes: number
  readonly maxBytes: number
  readonly now: { readonly index: number }
  readonly queues: ReadonlyMap<string, ModelQueue>
  readonly families: ModelFamilies
  readonly findings: Findings
}

/** More than a start, a time-out or an eviction adds to the store. */
const bytesOfChoice = 450

export class ModelRoom {
  /** Whether room was short at some moment of the current entry, and whether at every moment after its command. */
  mayBeShort = false
  #isSurelyShort = false
  /** The sizes that the store has had in the current entry, the one before its command first. */
  #sizes: number[] = []
  /** How far the store was above 18/16 when it got version 10. Undefined before. */
  #inheritedBytes: number | undefined
  /** What the jobs take that time-outs have added in the current entry. */
  #chosenBytes = 0
  #lead: Job | null = null
  readonly #refused = new Map<Job, { readonly run: Run; readonly age: number }>()
  readonly #around: Surroundings

  constructor(around: Surroundings) {
    this.#around = around
  }

  get isTight(): boolean {
    return this.#isAbove(18)
  }

  get isBeyondReserve(): boolean {
    return this.#isAbove(20)
  }

  get mayRefuse(): boolean {
    return this.isTight || this.#refused.size > 0
  }

  isOfLead(job: Job): boolean {
    const { families } = this.#around
    if (this.#lead === null) return false
    const root = families.rootOf(job)
    return this.#headOf(job) === this.#lead || (root !== undefined && root === families.rootOf(this.#lead))
  }

  /**
   * Whether this job of the lead must wait for an earlier job of its group. It passes those of other families, and a
   * cousin from before cluster version 10, which names another root.
   */
  mustFollow(job: Job, earlier: Job): boolean {
    const { families } = this.#around
    if (!this.isOfLead(earlier)) return false
    const isSibling = families.parentOf(earlier) === families.parentOf(job)
    return isSibling || [job, this.#lead as Job].some((one) => families.rootOf(one) === families.rootOf(earlier))
  }

  // Commands

  begin(): void {
    this.#chosenBytes = 0
    this.#followUpgrade()
    this.#sizes = this.#isInUse ? [this.#around.sizeBytes] : []
  }

  admits({ writers, receivers, bytes, lastingBytes, isProgress }: Write): boolean {
    const { sizeBytes, findings } = this.#around
    if (this.#isAbove(17)) this.#chooseLead()
    else this.#clear()
    const [needed, sixteenths] = lastingBytes > 0 ? [Math.max(bytes, lastingBytes), 18] : [bytes, 20]
    let isAdmitted = this.#isAbove(20) ? bytes <= 0 : sizeBytes + needed <= this.#bytesAt(sixteenths)
    const waiting = isProgress ? [] : writers
    if (!isAdmitted) {
      for (const job of waiting)
        this.#refused.set(job, { run: job.run as Run, age: this.#headOf(job).seen?.sequence ?? 0 })
      this.#chooseLead(receivers.find((job) => hasBegun(job) && mayLead(job)))
      isAdmitted = !this.#isAbove(20) && [...writers, ...receivers].some((job) => this.isOfLead(job))
      if (isAdmitted) findings.reached('family became the lead')
    }
    if (isAdmitted) for (const job of waiting) this.#refused.delete(job)
    return isAdmitted
  }

  forgetEnded(): void {
    if (this.#lead !== null && !mayLead(this.#lead)) this.#lead = null
    for (const [job, { run }] of this.#refused) if (job.run !== run) this.#refused.delete(job)
  }

  afterCommand(): void {
    this.forgetEnded()
    this.#chooseLead()
    if (this.#isInUse) this.#sizes.push(this.#around.sizeBytes)
  }

  // The choices of the store

  noteChoice(bytes: number): void {
    this.#chosenBytes += bytes
  }

  evict(queue: ModelQueue, job: Job): void {
    queue.demand(this.#refused.has(job) && !this.isOfLead(job), 'only a refused attempt gives way to the lead', job)
    const isNeeded = queue.open.some((other) => this.isOfLead(other) && other.state === 'queued')
    queue.demand(isNeeded, 'an attempt gives way only to a lead that waits', job)
    queue.findings.reached('attempt gave way to the lead')
    ;(job.run as Run).isEvicted = true
    queue.endAttempt(job, 'released', [0, 0])
  }

  /** Call it when the ends of the entry are followed. */
  beforeStarts(store: StoreView): void {
    this.#followUpgrade()
    this.mayBeShort = this.#isSurelyShort = false
    if (!this.#isInUse) return
    const { sizeBytes, maxBytes, now, queues } = this.#around
    const all = [...queues.values()]
    const starts = all.flatMap((queue) => queue.where(({ seen }) => seen?.runs.token === now.index))
    const stops = all.flatMap(({ places }) => places.filter(({ run }) => run.end?.index === now.index))
    const ofWaits = starts.reduce((sum, { waits }) => sum + waitsBytes(waits), 0)
    const doubtBytes = bytesOfChoice * (starts.length + stops.length) + ofWaits + this.#chosenBytes
    const sizes = [...this.#sizes, sizeBytes, store.sizeBytes]
    this.mayBeShort = Math.max(...sizes) + doubtBytes > (17 / 16) * maxBytes
    this.#isSurelyShort = Math.min(...sizes.slice(1)) - doubtBytes > (17 / 16) * maxBytes
    const { lead, refused, inheritedBytes } = store.queues.room
    if (!this.#isSurelyShort && lead === undefined && refused.size + inheritedBytes === 0) this.#clear()
  }

  /** Call it before the jobs get their new state. */
  checkStarts(queue: ModelQueue, starting: readonly Job[]): void {
    if (!this.#isSurelyShort) return
    const left = queue.open.filter(
      (job) => !starting.includes(job) && !queue.places.some(({ run }) => run.id === job.id),
    )
    const isHeld = left.some(holdsQueue)
    // When their parent is done, the lead can end without its siblings. So they keep their usual places.
    const isNeeded = (job: Job) => job === this.#lead || (job.isPinned && this.isOfLead(job) && this.#isFound(job))
    const ofLead = queue.open.filter((job) => job.seen?.state === 'waiting' && job.away === null && isNeeded(job))
    const isLeadReady = ofLead.length > 0 && ofLead.every((job) => job.group === null && left.includes(job))
    if (isHeld && starting.length > 0 && left.some((job) => !hasBegun(job) && job.seen?.state === 'waiting'))
      queue.findings.reached('begun job passed a held one')
    for (const job of starting) {
      queue.demand(hasBegun(job) || !isHeld, 'a queue with begun jobs starts no new job while room is short', job)
      queue.demand(this.isOfLead(job) || !isLeadReady, 'the lead starts first', job)
    }
  }

  /** Whether other rules than the ordinary ones may have decided which jobs of the queue start. */
  mayChangeOrder(queue: ModelQueue, starting: readonly Job[]): boolean {
    if (!this.mayBeShort) return false
    if ((queue.settings.onFailure ?? queue.settings.onUnread) !== null) return true
    if (queue.around.version >= since.unreadQueue && queue.open.some(({ fates }) => fates !== undefined)) return true
    const hasEvicted = queue.places.some(({ run }) => run.isEvicted)
    return hasEvicted || [...starting, ...queue.open].some((job) => job.isPinned || job.hasStarted)
  }

  compare({ queues: { room } }: StoreView): void {
    this.forgetEnded()
    const found = `${room.lead?.queue} ${room.lead?.job.id} with ${room.refused.size} refused attempts`
    const expected = `${this.#lead?.queue} ${this.#lead?.id} with ${this.#refused.size} refused attempts`
    if (found !== expected)
      this.#around.findings.violated('the oldest refused family leads until it ends', `${found} instead of ${expected}`)
  }

  /** Most histories have a store that is never full, and adding up its size takes time. */
  get #isInUse(): boolean {
    const hasState = this.#lead !== null || this.#refused.size > 0 || Boolean(this.#inheritedBytes)
    return (this.#around.version >= since.roomRules && this.#around.maxBytes < 2 ** 30) || hasState
  }

  #isAbove(sixteenths: number): boolean {
    return this.#around.version >= since.roomRules && this.#around.sizeBytes > this.#bytesAt(sixteenths)
  }

  #bytesAt(sixteenths: number): number {
    return (sixteenths / 16) * this.#around.maxBytes + (sixteenths > 17 ? (this.#inheritedBytes ?? 0) : 0)
  }

  #followUpgrade(): void {
    if (this.#around.version >= since.roomRules)
      this.#inheritedBytes ??= Math.max(Math.ceil(this.#around.sizeBytes - this.#bytesAt(18)), 0)
  }

  #clear(): void {
    this.#inheritedBytes &&= 0
    this.#lead = null
    this.#refused.clear()
  }

  #chooseLead(receiver?: Job): void {
    const byName = (a: Job, b: Job) => (`${a.queue}\0${a.id}` < `${b.queue}\0${b.id}` ? -1 : 1)
    const [oldest] = [...this.#refused].sort(([a, ofA], [b, ofB]) => ofA.age - ofB.age || byName(a, b))
    const member = oldest?.[0] ?? receiver
    if (member !== undefined) this.#lead ??= this.#headOf(member)
  }

  /**
   * Whether the store finds this descendant of the lead. A grandchild from before cluster version 10 does not name its
   * root, so it starts first only once its parent is the oldest that waits for children.
   */
  #isFound(job: Job): boolean {
    const { families } = this.#around
    const parent = families.parentOf(job)
    if (parent === undefined || parent === this.#lead) return true
    if (families.rootOf(job) === families.rootOf(this.#lead as Job)) return true
    return families.isOldestBlocked(parent) && this.#isFound(parent)
  }

  #headOf(job: Job): Job {
    const parent = this.#around.families.parentOf(job)
    return parent !== undefined && mayLead(parent) ? this.#headOf(parent) : job
  }
}

function mayLead(job: Job): boolean {
  return isOpen(job) && job.awaiting === null
}

/** For a job that has not started in this entry. */
function holdsQueue({ state, away, awaiting, hasStarted, isPinned, seen }: Job): boolean {
  if (state === 'blocked') return hasStarted && awaiting === null
  return state === 'queued' && (away === 'sleeps' || (isPinned && seen?.state === 'waiting'))
}
