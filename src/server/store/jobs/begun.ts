// The jobs of one queue that have begun, in the orders that room.ts needs. So it finds the next of them at once, also
// behind a million new jobs. All of this follows from the jobs, and a job that waits for its first start costs nothing.

import { Ordered } from '../../../common/ordered.ts'
import { byGroup, firstIn, type GroupPlace } from './group-order.ts'
import { byDueTime, isHeld } from './holds.ts'
import { type Details, hasStarted, type Job, lastEndOf } from './job.ts'
import { byPriority } from './places.ts'
import type { QueueSettings } from './settings.ts'
import type { Stopping } from './stopping.ts'

/** A child counts from its add, because its family has begun. */
export function hasBegun(job: Job): boolean {
  return hasStarted(job) || isChild(job)
}

/** The number that a job shares with all its descendants. Undefined for a job without a parent or children. */
export function rootOf({ details: { parent, family } }: Job): number | undefined {
  return parent === undefined ? family : (parent.root ?? parent.family)
}

/** Lets the details of a new child name the root of its parent. Siblings share one copy of their parent's id. */
export function withRoot(details: Details, parent: Job | undefined): Details {
  if (details.parent === undefined || parent === undefined) return details
  const shared = { ...details.parent, id: parent.id }
  return { ...details, parent: parent.details.parent === undefined ? shared : { root: rootOf(parent), ...shared } }
}

export class Begun {
  /** Number of jobs that make the queue hold its new jobs back when room is short. */
  holding = 0
  /** The jobs that may start if new jobs block no group. It has at most one job of each group. */
  readonly #line = new Ordered<Job>(heldLast)
  readonly #waitingInGroups = new Ordered<Job, GroupPlace>(byGroup)
  readonly #delayedInGroups = new Ordered<Job, GroupPlace>(byGroup)
  readonly #waitingChildren = new Ordered<Job, ChildPlace>(byRoot)
  readonly #owner: { readonly settings: QueueSettings }
  readonly #stopping: Stopping

  constructor(owner: { readonly settings: QueueSettings }, stopping: Stopping) {
    this.#owner = owner
    this.#stopping = stopping
  }

  get next(): Job | undefined {
    return this.#line.first
  }

  /** The oldest descendant of this root that waits. */
  firstChildOf(root: number): Job | undefined {
    const child = this.#waitingChildren.firstFrom({ root, sequence: 0 })
    return child !== undefined && rootOf(child) === root ? child : undefined
  }

  /** Whether an earlier job of its group has begun and is delayed, such as a sibling that pauses after a failure. */
  isBehindDelayed({ group, sequence }: Job): boolean {
    if (group === null || this.#owner.settings.groupConcurrency > 1) return false
    return (firstIn(this.#delayedInGroups, group)?.sequence ?? sequence) < sequence
  }

  /** `sign` is 1 to add the job, and -1 to take it away. The caller then lets the job's group follow. */
  count(job: Job, sign: 1 | -1): void {
    const { state, group, details } = job
    if ((state !== 'waiting' && state !== 'delayed' && state !== 'blocked') || !hasBegun(job)) return
    if (holdsQueue(job)) this.holding += sign
    if (details.isAway) return
    const change = sign === 1 ? 'add' : 'remove'
    if (state === 'waiting' && isChild(job)) this.#waitingChildren[change](job)
    if (group !== null) {
      this.closeGroup(group)
      const inGroups = state === 'waiting' ? this.#waitingInGroups : this.#delayedInGroups
      inGroups[change](job)
    } else if (state === 'waiting' && this.#stopping.get(job.id) === undefined) this.#line[change](job)
  }

  get hasWaitingInGroups(): boolean {
    return this.#waitingInGroups.size > 0
  }

  /** The limits of the group allow a start. */
  openGroup(group: string): void {
    const job = firstIn(this.#waitingInGroups, group)
    if (job !== undefined && !this.isBehindDelayed(job) && this.#stopping.get(job.id) === undefined) this.#line.add(job)
  }

  closeGroup(group: string): void {
    const job = this.hasWaitingInGroups ? firstIn(this.#waitingInGroups, group) : undefined
    if (job !== undefined) this.#line.remove(job)
  }
}

function isChild({ details }: Job): boolean {
  return details.parent?.isPinned === true
}

/**
 * A job that only pauses after a failure or snoozes may be a plain one. A job that waits for signals has no deadline,
 * and a new job of its own queue may have to send them. A held job has no deadline either.
 */
function holdsQueue(job: Job): boolean {
  const { state, runs, details } = job
  if (isHeld(job)) return false
  if (details.isAway) return hasStarted(job) && details.awaiting === undefined
  const outcome = lastEndOf(runs)?.outcome
  return state === 'waiting' && (isChild(job) || outcome === 'snoozed' || outcome === 'blocked')
}

function heldLast(a: Job, b: Job): number {
  return Number(isHeld(a)) - Number(isHeld(b)) || (isHeld(a) ? byDueTime(a, b) : byPriority(a, b))
}

type ChildPlace = Job | { readonly root: number; readonly sequence: number }

function byRoot(a: ChildPlace, b: ChildPlace): number {
  return rootAt(a) - rootAt(b) || a.sequence - b.sequence
}

function rootAt(place: ChildPlace): number {
  return 'root' in place ? place.root : (rootOf(place) as number)
}
