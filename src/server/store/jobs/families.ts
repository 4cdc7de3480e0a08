// Parent jobs and their children, over all queues. A family links each step and position of a parent to one child, so
// that no child is added twice. It counts the open children, and records pending work, such as cancelling them.
// cascades.ts does that work, spread over several log entries.

import { compareTexts, Ordered } from '../../../common/ordered.ts'
import { isIndex } from '../../json/json.ts'
import { errorText, isPlainName, name } from '../commands/fields.ts'
import { limits } from '../commands/limits.ts'
import { either, listOf, object, oneOf, optional, type ValueOf } from '../shape.ts'
import { memoryOf, type Size } from '../size.ts'
import { isOpenOrShelved, isShelved, type Job, type Parent } from './job.ts'

/**
 * Progress of a walk over a parent's children that cancels them until the parent's retry (`shelve`), or continues them.
 * `step` and `position` say where the walk goes on. For `continue`, `position` is a job's sequence number.
 */
const Pass = object({
  kind: oneOf('shelve', 'shelve-and-continue', 'continue'),
  step: either(oneOf(''), name),
  position: isIndex,
})
export type Pass = ValueOf<typeof Pass>

export const Family = object({
  /** The family's id, a sequence number. The parent's id would not do, because a new job may reuse that id. */
  number: isIndex,
  queue: isPlainName,
  id: name,
  task: either(
    /**
     * `release`: the parent is done and needs its children no more. `cancel`: the parent was cancelled, deleted or
     * edited, so its open children are cancelled.
     */
    object({ kind: oneOf('none', 'release', 'cancel') }),
    /** The task that retries the failed children of `step` from `position` on, and then those of the `later` steps. */
    object({ kind: oneOf('retry'), step: name, position: isIndex, later: optional(listOf(name, limits.patchEntries)) }),
  ),
  pass: optional(Pass),
})
export type Family = ValueOf<typeof Family>

/**
 * The link from a parent's step and position to one child. It outlasts a deleted child, which then counts as failed.
 */
export const SavedLink = object({
  family: isIndex,
  step: name,
  position: isIndex,
  queue: isPlainName,
  id: name,
  /**
   * The child's outcome as the parent read it. Set when the child is later retried or deleted. See fixed-outcomes.ts.
   */
  ended: optional(oneOf('done', 'failed', 'cancelled')),
  error: optional(errorText),
})
export type FamilyLink = ValueOf<typeof SavedLink> & { readonly result?: string | undefined }
type LinkPlace = Pick<FamilyLink, 'family' | 'step' | 'position'>

interface Entry {
  readonly number: number
  family: Family
  /** Number of children that exist. */
  children: number
  open: number
  shelved: number
  /** The steps whose children the parent waits for, or `all`. It wakes once the children of one step have ended. */
  awaited: readonly string[] | 'all'
}

interface OpenChildren {
  readonly family: number
  readonly step: string
  count: number
}

const noSteps: readonly string[] = []
const fixedOutcomeBytes = 256
const linkOverheadBytes = 192

export class Families {
  readonly #all = new Ordered<Entry, Pick<Entry, 'number'>>(byNumber)
  /** The same families as in `#all`, as immutable records that a snapshot can copy without visiting each one. */
  readonly #families = new Ordered<Family>(byNumber)
  /** Families with pending work: children to release, cancel, retry, shelve or continue, or a parent to wake. */
  readonly #due = new Ordered<Entry>(byNumber)
  readonly #links = new Ordered<FamilyLink, LinkPlace>(byPlace)
  readonly #openByStep = new Ordered<OpenChildren, Omit<OpenChildren, 'count'>>(byStep)
  /** Children that wait for their own children. */
  readonly #blockedChildren = new Ordered<Job, ChildPlace>(byParent)
  readonly #shelvedChildren = new Ordered<Job, ChildPlace>(byParent)
  readonly #riskyChildren = new Ordered<Job, ChildPlace>(byParent)
  readonly #total: Size

  constructor(total: Size) {
    this.#total = total
  }

  /** The next family with pending work for cascades.ts, if any. */
  get nextDue(): Family | undefined {
    return this.#due.first?.family
  }

  /** Returns the record of a parent and its children by its family number. */
  get(number: number | undefined): Family | undefined {
    return this.#find(number)?.family
  }

  /** Number of children that have not ended, or are shelved. */
  openIn(number: number | undefined): number {
    return this.#find(number)?.open ?? 0
  }

  /** Number of this step's children that have not ended, or are shelved. */
  openAt(family: number | undefined, step: string): number {
    return family === undefined ? 0 : (this.#findOpen(family, step)?.count ?? 0)
  }

  /** Number of the family's children that are shelved: cancelled until their parent's retry. */
  shelvedIn(number: number): number {
    return this.#find(number)?.shelved ?? 0
  }

  /** Number of children that all steps have added. */
  countIn(family: number | undefined): number {
    const linksBefore = (family: number) => this.#links.countBefore({ family, step: '', position: 0 })
    return family === undefined ? 0 : linksBefore(family + 1) - linksBefore(family)
  }

  /** Number of children that the step has added. */
  countAt(family: number | undefined, step: string): number {
    if (family === undefined) return 0
    const before = this.#links.countBefore({ family, step, position: 0 })
    return this.#links.countBefore({ family, step, position: Number.MAX_SAFE_INTEGER }) - before
  }

  /** Whether a link has outlasted its child. */
  hasDeletedChild(number: number | undefined): boolean {
    const entry = this.#find(number)
    return entry !== undefined && this.countIn(entry.number) > entry.children
  }

  /** Adds a family, or replaces the family with the same number. */
  set(family: Family): void {
    let entry = this.#find(family.number)
    if (entry === undefined) {
      entry = { number: family.number, family, children: 0, open: 0, shelved: 0, awaited: noSteps }
      this.#all.add(entry)
    }
    entry.family = family
    this.#families.put(family)
    this.#updateDueIndex(entry)
  }

  /** Deletes a family, which must have no links to children left. */
  delete({ number }: Family): void {
    const entry = this.#find(number) as Entry
    this.#due.remove(entry)
    this.#all.remove(entry)
    this.#families.remove(entry.family)
  }

  linkAt(place: LinkPlace): FamilyLink | undefined {
    const link = this.#links.firstFrom(place)
    return link !== undefined && byPlace(link, place) === 0 ? link : undefined
  }

  /** Yields one family's links to its children, from this step and position on. No link may change meanwhile. */
  *linksFrom(place: LinkPlace): Generator<FamilyLink, void, undefined> {
    for (const link of this.#links.from(place)) {
      if (link.family !== place.family) return
      yield link
    }
  }

  /** Adds the link from a parent's step and position to a child, and counts the link's memory. */
  link(link: FamilyLink): void {
    this.#links.add(link)
    this.#countLink(link.step, 1)
    this.#total.countFixed(bytesOf(link), 1)
  }

  unlink(link: FamilyLink): void {
    this.#links.remove(link)
    this.#countLink(link.step, -1)
    this.#total.countFixed(bytesOf(link), -1)
  }

  /** Updates the counts and indexes of parents and children after a job is added, changed or deleted. */
  follow(old: Job | null, next: Job | null): void {
    if (isBlockedChild(old)) this.#blockedChildren.remove(old as Job)
    if (isBlockedChild(next)) this.#blockedChildren.add(next as Job)
    if (isShelvedChild(old)) this.#shelvedChildren.remove(old as Job)
    if (isShelvedChild(next)) this.#shelvedChildren.add(next as Job)
    if (isRiskyChild(old)) this.#riskyChildren.remove(old as Job)
    if (isRiskyChild(next)) this.#riskyChildren.add(next as Job)
    if (this.#all.size === 0) return
    if (old?.details.parent?.isPinned) this.#countLink(old.details.parent.step, 1)
    if (next?.details.parent?.isPinned) this.#countLink(next.details.parent.step, -1)
    const opened = Number(isOpenChild(next)) - Number(isOpenChild(old))
    const shelved = Number(isShelvedChild(next)) - Number(isShelvedChild(old))
    const added = Number(next?.details.parent?.isPinned === true) - Number(old?.details.parent?.isPinned === true)
    const isSame = opened === 0 && shelved === 0 && added === 0
    const above = isSame ? undefined : this.#find((old ?? next)?.details.parent?.family)
    if (above !== undefined) {
      above.children += added
      above.open += opened
      above.shelved += shelved
      if (opened !== 0) this.#countOpen(above.number, (old ?? next)?.details.parent?.step as string, opened)
      this.#updateDueIndex(above)
    }
    const own = this.#find(old?.details.family ?? next?.details.family)
    if (own === undefined || own.family.task.kind === 'release' || own.family.task.kind === 'cancel') return
    const isOver =
      next === null || (next.state === 'cancelled' && !isShelved(next)) || next.details.family !== own.number
    if (isOver || next.state === 'done') this.set({ ...own.family, task: { kind: isOver ? 'cancel' : 'release' } })
    own.awaited = next === null ? noSteps : stepsAwaitedByParent(next)
    this.#updateDueIndex(own)
  }

  /** The oldest child that waits for its own children. */
  firstBlockedChildOf(family: number | undefined): Job | undefined {
    const child = family === undefined ? undefined : this.#blockedChildren.firstFrom({ family, sequence: 0 })
    return child?.details.parent?.family === family ? child : undefined
  }

  /** The oldest shelved child from this sequence number on. */
  firstShelvedChildOf(family: number, sequence: number): Job | undefined {
    const child = this.#shelvedChildren.firstFrom({ family, sequence })
    return child?.details.parent?.family === family ? child : undefined
  }

  /** Yields the failed children that may be risky themselves, or have children. See retry-risks.ts. */
  *riskyChildrenOf(family: number | undefined): Generator<Job, void, undefined> {
    for (const child of family === undefined ? [] : this.#riskyChildren.from({ family, sequence: 0 })) {
      if (familyNumberOf(child) !== family) return
      yield child
    }
  }

  /** Returns the families and their links for a snapshot. Later changes do not affect the copy. */
  copy(): { readonly families: Iterable<Family>; readonly links: Iterable<FamilyLink> } {
    return { families: this.#families.copy(), links: this.#links.copy() }
  }

  /**
   * Adds or subtracts the memory of a link from a parent to a child. The child's own size includes its link, so
   * `follow` subtracts the link again while the child exists.
   */
  #countLink(step: string, sign: number): void {
    this.#total.countRemains(linkOverheadBytes + memoryOf(step), sign)
  }

  #find(number: number | undefined): Entry | undefined {
    const entry = number === undefined ? undefined : this.#all.firstFrom({ number })
    return entry?.number === number ? entry : undefined
  }

  #updateDueIndex(entry: Entry): void {
    const { number, awaited } = entry
    const mayResume = awaited === 'all' ? entry.open === 0 : awaited.some((step) => this.openAt(number, step) === 0)
    this.#due.remove(entry)
    if (entry.family.task.kind !== 'none' || entry.family.pass !== undefined || mayResume) this.#due.add(entry)
  }

  /** Returns the counter of this step's unfinished children. Undefined if there are none. */
  #findOpen(family: number, step: string): OpenChildren | undefined {
    const open = this.#openByStep.firstFrom({ family, step })
    return open?.family === family && open.step === step ? open : undefined
  }

  /** Adds `opened`, which may be negative, to the count of this step's unfinished children. */
  #countOpen(family: number, step: string, opened: number): void {
    const open = this.#findOpen(family, step)
    if (open === undefined) this.#openByStep.add({ family, step, count: opened })
    else if (open.count + opened === 0) this.#openByStep.remove(open)
    else open.count += opened
  }
}

/** Returns the task that retries the failed children of these steps, or the task `none` if there are no steps. */
export function retryTaskOf([step, ...later]: readonly string[]): Family['task'] {
  if (step === undefined) return { kind: 'none' }
  return later.length === 0 ? { kind: 'retry', step, position: 0 } : { kind: 'retry', step, position: 0, later }
}

function stepsAwaitedByParent({ state, details: { isAway, awaiting, waits } }: Job): Entry['awaited'] {
  if ((state !== 'blocked' && !(state === 'delayed' && isAway)) || awaiting !== undefined) return noSteps
  if (waits?.nextOutcome === undefined) return state === 'blocked' ? 'all' : noSteps
  return waits.open.flatMap(({ kind, name }) => (kind === 'children' ? [name] : []))
}

/** Returns the memory of the child's outcome that the link has saved, or 0. */
function bytesOf({ ended, error, result }: FamilyLink): number {
  return ended === undefined ? 0 : fixedOutcomeBytes + memoryOf(result ?? error ?? '')
}

function byStep(a: Omit<OpenChildren, 'count'>, b: Omit<OpenChildren, 'count'>): number {
  return a.family - b.family || compareTexts(a.step, b.step)
}

function isOpenChild(job: Job | null): boolean {
  return job?.details.parent?.isPinned === true && isOpenOrShelved(job)
}

function isShelvedChild(job: Job | null): boolean {
  return job?.details.parent?.isPinned === true && isShelved(job)
}

function isRiskyChild(job: Job | null): boolean {
  if (job?.state !== 'failed' || !job.details.parent?.isPinned) return false
  const { hasFailureJob, isWorkDone, family } = job.details
  return hasFailureJob !== false || isWorkDone === true || family !== undefined
}

function byNumber(a: Pick<Entry, 'number'>, b: Pick<Entry, 'number'>): number {
  return a.number - b.number
}

function byPlace(a: LinkPlace, b: LinkPlace): number {
  return byStep(a, b) || a.position - b.position
}

function isBlockedChild(job: Job | null): boolean {
  return job?.state === 'blocked' && job.details.parent?.isPinned === true && job.details.awaiting === undefined
}

type ChildPlace = Job | { readonly family: number; readonly sequence: number }

function byParent(a: ChildPlace, b: ChildPlace): number {
  return familyNumberOf(a) - familyNumberOf(b) || a.sequence - b.sequence
}

function familyNumberOf(place: ChildPlace): number {
  return 'family' in place ? place.family : (place.details.parent as Parent).family
}
