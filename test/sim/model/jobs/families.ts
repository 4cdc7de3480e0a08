// Parents and their children, over all queues. What a command does to one of them reaches the others in the same
// entry. What time does, and the deletion of a queue, reaches them after the next command.

import { since } from '../../../../src/common/cluster-version.ts'
import type { AddJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { StoreView } from '../../../../src/server/store/store.ts'
import type { Findings } from '../findings.ts'
import { nameBytes } from '../texts.ts'
import { errorOf, isOpen, isUnfinished, type Job } from './job.ts'
import type { ModelQueue } from './queue.ts'

type Position = Omit<NonNullable<AddJob['parent']>, 'token'>

/** How a child has ended. `text` is its result or its error. */
interface Outcome {
  readonly state: Job['state']
  readonly text: string
}

interface Family {
  readonly parent: Job
  /** By position and step. A deleted child stays here. */
  readonly children: Map<string, Job>
  /** The outcomes that the parent has read, of the children that have changed since. */
  readonly fixed: Map<Job, Outcome>
  /** The steps whose failed children must be tried again. */
  retriedSteps: readonly string[]
  /** The parent is done, so its open children go on, even if the same command deletes the parent. */
  isReleased?: true
  /** Its open children must be shelved, and its shelved ones must continue, in this order. */
  shelves?: boolean
  continues?: boolean
}

/** The store chooses the order of the jobs that return in one entry. */
const undecided = Number.POSITIVE_INFINITY

export class ModelFamilies {
  readonly #findings: Findings
  readonly #queue: (name: string) => ModelQueue
  /** Oldest first, so a family comes before those of its children. */
  readonly #all = new Set<Family>()
  readonly #byParent = new Map<Job, Family>()
  /** For each child: its own family, and that of its highest ancestor. */
  readonly #byChild = new WeakMap<Job, { readonly family: Family; readonly root: object }>()

  constructor(findings: Findings, queue: (name: string) => ModelQueue) {
    this.#findings = findings
    this.#queue = queue
  }

  /** The places of deleted children, and fixed outcomes. They count from cluster version 10 on. */
  get remainsBytes(): number {
    let bytes = 0
    for (const { children, fixed } of this.#all) {
      for (const { state, step = '' } of children.values())
        if (state === 'gone') bytes += 192 + nameBytes(step, { isFair: true })
      for (const { text } of fixed.values()) bytes += 256 + nameBytes(text, { isFair: true })
    }
    return bytes
  }

  hasChildren(parent: Job): boolean {
    return (this.#byParent.get(parent)?.children.size ?? 0) > 0
  }

  has(parent: Job): boolean {
    return this.#byParent.has(parent)
  }

  childAt({ queue, id, step, position }: Position): Job | undefined {
    return this.#byParent.get(this.#queue(queue).jobs.get(id) as Job)?.children.get(`${position} ${step}`)
  }

  /** Also the deleted ones. */
  childrenOf(parent: Job, step: string): readonly Job[] {
    return [...(this.#byParent.get(parent)?.children.values() ?? [])].filter((child) => child.step === step)
  }

  /** The state of the child as its parent sees it. */
  stateOf(child: Job): Job['state'] {
    return (this.#byChild.get(child)?.family.fixed.get(child) ?? child).state
  }

  /** Call it before a job is retried or deleted. */
  keepOutcome(child: Job): void {
    const family = child.isPinned ? this.#byChild.get(child)?.family : undefined
    if (family === undefined || isOpen(child) || family.fixed.has(child)) return
    const { parent } = family
    if (parent.state === 'gone' || this.#byParent.get(parent) !== family || !(`kids!${child.step}` in parent.meta))
      return
    const { state, json, hasExpired } = child
    const text = state === 'done' ? json : state === 'failed' || hasExpired ? errorOf(child) : ''
    family.fixed.set(child, { state, text })
    this.#findings.reached('child changed after its parent had read it')
  }

  /** Call it when `seen` of each job is that of the current entry. */
  compare({ queues }: StoreView): void {
    for (const { parent, children, fixed } of this.#byParent.values()) {
      const family = parent.seen?.details.family
      if (family === undefined) continue
      for (const [place, child] of children) {
        const [link] = queues.families.linksFrom({
          family,
          step: child.step ?? '',
          position: Number.parseInt(place, 10),
        })
        const { state, text = '' } = fixed.get(child) ?? {}
        if (link?.ended !== state || (link?.result ?? link?.error ?? '') !== text)
          this.#findings.violated(
            'a parent keeps seeing the outcomes that it has read',
            `${JSON.stringify(link)} instead of ${state} ${text}`,
          )
      }
    }
  }

  /** Undefined when the job is not a child, or its parent no longer needs it. */
  parentOf(child: Job): Job | undefined {
    const family = child.isPinned ? this.#byChild.get(child)?.family : undefined
    return family !== undefined && !this.#isAbandoned(family) ? family.parent : undefined
  }

  /** Whether the child waits for its own children, and no older sibling does. */
  isOldestBlocked(child: Job): boolean {
    const siblings = [...(this.#byChild.get(child)?.family.children.values() ?? [])]
    const blocked = siblings.filter(({ state, awaiting }) => state === 'blocked' && awaiting === null)
    return blocked.sort((a, b) => (a.seen?.sequence ?? 0) - (b.seen?.sequence ?? 0))[0] === child
  }

  /** What a job shares with all its descendants. */
  rootOf(job: Job): object | undefined {
    return this.#byChild.get(job)?.root ?? this.#byParent.get(job)
  }

  /** Whether the cancel of a job above this one has yet to reach it. */
  isDoomed(job: Job): boolean {
    const family = [...this.#all].find(({ children }) => [...children.values()].includes(job))
    return family !== undefined && (this.#isAbandoned(family) || this.isDoomed(family.parent))
  }

  /** Whether the failure of a job above this one has yet to reach it. */
  awaitsShelving(job: Job): boolean {
    const family = job.isPinned ? this.#byChild.get(job)?.family : undefined
    return family !== undefined && (family.shelves === true || this.awaitsShelving(family.parent))
  }

  /** Returns the family of the parent, which may be a new one. */
  found(parent: Job): Family {
    const family = this.#byParent.get(parent) ?? { parent, children: new Map(), fixed: new Map(), retriedSteps: [] }
    this.#byParent.set(parent, family)
    this.#all.add(family)
    return family
  }

  adopt({ queue, id, step, position }: Position, child: Job): void {
    const parent = this.#queue(queue).jobs.get(id) as Job
    if (parent.step !== undefined) this.#findings.reached('child got children')
    const family = this.found(parent)
    family.children.set(`${position} ${step}`, child)
    const root = this.#queue(queue).around.version >= since.roomRules ? this.rootOf(parent) : undefined
    this.#byChild.set(child, { family, root: root ?? family })
  }

  /** Its present children are cancelled, and later ones form a new family. */
  disown(parent: Job): void {
    this.#byParent.delete(parent)
  }

  release(parent: Job): void {
    const family = this.#byParent.get(parent)
    if (family !== undefined) family.isReleased = true
  }

  retry(parent: Job, steps: readonly string[]): void {
    this.found(parent).retriedSteps = steps
  }

  noteFailure(job: Job): void {
    const { around, settings } = this.#queue(job.queue)
    const { onFailure = settings.onFailure } = job.settings ?? {}
    if (around.version >= since.shelvedChildren && (onFailure !== null || job.isPinned)) this.shelve(job)
  }

  shelve(parent: Job): void {
    Object.assign(this.#byParent.get(parent) ?? {}, { shelves: true, continues: false })
  }

  continue(parent: Job): void {
    Object.assign(this.#byParent.get(parent) ?? {}, { continues: true })
  }

  /** Call it after each command. */
  settle(): void {
    for (const family of this.#all) {
      const { parent, retriedSteps } = family
      if (!this.#isAbandoned(family)) for (const step of retriedSteps) this.#retryChildren(family, step)
      if (family.isReleased || !this.#isAbandoned(family)) this.#shelveAndContinue(family)
      // A retried parent with open waits does not wait for its children alone.
      const hasOtherWaits = parent.state === 'blocked' && parent.awaiting === null && parent.waits.length > 0
      const mayResume = (retriedSteps.length > 0 && hasOtherWaits) || this.#mayResume(family)
      if (family.isReleased) this.#dissolve(family, false)
      else if (this.#isAbandoned(family) || (mayResume && this.#queue(parent.queue).isDeleted))
        this.#dissolve(family, true)
      else if (mayResume) this.#resume(family)
    }
  }

  #shelveAndContinue(family: Family): void {
    const { shelves, continues, children, parent } = family
    family.shelves = family.continues = false
    const inGroups = (continues ? [...children.values()] : []).filter(
      ({ shelvedAs, group, away, place }) =>
        shelvedAs === 'queued' && group !== null && away === null && place !== undecided,
    )
    for (const job of inGroups)
      job.ahead = inGroups.flatMap(({ id, queue, group, place }) =>
        queue === job.queue && group === job.group && place < job.place ? id : [],
      )
    for (const child of children.values()) {
      const queue = this.#queue(child.queue)
      if (shelves && isOpen(child) && parent.shelvedAs !== undefined) this.#findings.reached('grandchild shelved')
      if (shelves && isOpen(child)) queue.shelve(child)
      if (continues && child.shelvedAs !== undefined) queue.continue(child, undecided)
    }
  }

  /** A suspended parent waits for the children of each step on its own. Any other waits for all. */
  #mayResume({ parent, children }: Family): boolean {
    const { state, away, awaiting, waits, nextOutcome } = parent
    if (awaiting !== null) return false
    const open = [...children.values()].filter(isUnfinished)
    if (nextOutcome === null) return state === 'blocked' && open.length === 0
    if (state !== 'blocked' && !(state === 'queued' && away !== null && parent.isDelayed)) return false
    return waits.some(({ kind, name }) => kind === 'children' && !open.some(({ step }) => step === name))
  }

  #isAbandoned(family: Family): boolean {
    const { parent } = family
    const isCancelled = parent.state === 'cancelled' && parent.shelvedAs === undefined
    return isCancelled || parent.state === 'gone' || this.#byParent.get(parent) !== family
  }

  #resume({ parent, children }: Family): void {
    const queue = this.#queue(parent.queue)
    if (parent.state === 'queued') this.#findings.reached('children ended the sleep of their parent')
    queue.rejoin(parent, undecided)
    queue.wait(parent, queue.around.now.timestampMs)
    if (children.size > 1) this.#findings.reached('parent resumed')
  }

  /** A cancelled or deleted child has lost its data, so the parent must add it again. */
  #retryChildren(family: Family, step: string): void {
    family.retriedSteps = []
    for (const [position, child] of family.children) {
      if (child.step !== step || family.fixed.get(child)?.state === 'done') continue
      family.fixed.delete(child)
      if (child.state === 'failed') {
        this.#queue(child.queue).retry(child, undecided)
        this.#findings.reached('failed child tried again')
      } else if (!isUnfinished(child) && child.state !== 'done') {
        child.isPinned = false
        family.children.delete(position)
      }
    }
  }

  #dissolve(family: Family, cancels: boolean): void {
    this.#all.delete(family)
    if (this.#byParent.get(family.parent) === family) this.#byParent.delete(family.parent)
    for (const child of family.children.values()) {
      child.isPinned = false
      if (!cancels || !isUnfinished(child)) continue
      this.#queue(child.queue).cancel(child)
      this.#findings.reached('child cancelled with its parent')
    }
  }
}
