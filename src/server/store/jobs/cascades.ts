// Carries out the effects of a job's change on its parent or its children. The parent wakes, or its children are
// detached, cancelled, shelved (cancelled until the parent's retry) or retried. A parent may have 100,000 children, so
// the work is done one job at a time.

import type { Budget } from '../entry-context.ts'
import { type Family, type FamilyLink, type Pass, retryTaskOf } from './families.ts'
import { forgetFailure } from './fixed-outcomes.ts'
import { hasEnded, isShelved, type Job, type Parent } from './job.ts'
import { phaseOf } from './life.ts'
import type { Queues } from './queues.ts'
import { newPass } from './shelving.ts'

/**
 * Wakes parents, and cancels, retries or detaches children, where such work is pending. It uses only half of the log
 * entry's work budget, so that a large family does not stop the queues.
 */
export function advanceFamilies(queues: Queues, budget: Budget): void {
  for (const kept = budget.left >> 1; budget.left > kept && queues.families.nextDue !== undefined; budget.left--)
    doNextFamilyChange(queues, queues.families.nextDue)
}

function doNextFamilyChange(queues: Queues, family: Family): void {
  const { families } = queues
  const { number, task, pass } = family
  // `pass` is a walk that cancels the children until their parent's retry, or continues them. A retry task runs first,
  // because the walk must also reach the children that it reopens. A cancel task makes the walk unnecessary.
  if (pass !== undefined && (task.kind === 'none' || task.kind === 'release')) {
    if (pass.kind === 'continue') continueChild(queues, family, pass)
    else shelveChild(queues, family, pass)
    return
  }
  if (task.kind === 'none') {
    const parent = queues.get(family.queue)?.jobs.get(family.id)
    // Wake the parent. If it is missing, its queue is being deleted, so cancel its children instead.
    if (parent?.details.family !== number || (parent.state !== 'blocked' && parent.state !== 'delayed'))
      families.set({ ...family, task: { kind: 'cancel' } })
    else queues.change(family.queue).life.resume(parent)
    return
  }
  const [link] = families.linksFrom(
    task.kind === 'retry' ? { ...task, family: number } : { family: number, step: '', position: 0 },
  )
  if (task.kind !== 'retry') {
    if (link === undefined) families.delete(family)
    else release(queues, link, task.kind === 'cancel')
  } else if (link?.step !== task.step) {
    if (task.later === undefined) endRetry(queues, family)
    else families.set({ ...family, task: retryTaskOf(task.later) })
  } else {
    families.set({ ...family, task: { ...task, position: link.position + 1 } })
    const open = forgetFailure(families, link)
    if (open.ended === 'done') return
    const child = queues.childOf(link)
    if (child?.state === 'failed') queues.change(link.queue).life.retry(child)
    // A deleted or cancelled child has lost its data, so it cannot be retried. Detach it, so the parent adds it again.
    else if (child === undefined || (child.state === 'cancelled' && !isShelved(child))) release(queues, open, false)
  }
}

/** Shelves the family's next child: cancels it until its parent's retry. Ends the walk when no child is left. */
function shelveChild(queues: Queues, family: Family, { kind, step, position }: Pass): void {
  const { families } = queues
  const left = families.openIn(family.number) - families.shelvedIn(family.number)
  const [link] = left === 0 ? [] : families.linksFrom({ family: family.number, step, position })
  if (link === undefined) {
    families.set({ ...family, pass: kind === 'shelve-and-continue' ? newPass('continue') : undefined })
    return
  }
  families.set({ ...family, pass: { kind, step: link.step, position: link.position + 1 } })
  const child = queues.childOf(link)
  if (child !== undefined && !hasEnded(child)) queues.change(link.queue).life.shelve(child)
}

/** Continues the oldest shelved child. Each child goes to the end of its group, so the children keep their order. */
function continueChild(queues: Queues, family: Family, pass: Pass): void {
  const { families } = queues
  const child = families.firstShelvedChildOf(family.number, pass.position)
  families.set({ ...family, pass: child && { ...pass, position: child.sequence + 1 } })
  const link = child && families.linkAt(child.details.parent as Parent)
  // The queue of the child may be being deleted.
  if (link !== undefined && queues.childOf(link) === child) queues.change(link.queue).life.continue(child as Job)
}

/**
 * Ends the task that retries a parent's children. A parent with unfinished waits runs now and suspends again, so that a
 * timer or a message can also wake it.
 */
function endRetry(queues: Queues, family: Family): void {
  queues.families.set({ ...family, task: { kind: 'none' } })
  const parent = queues.get(family.queue)?.jobs.get(family.id)
  if (parent?.details.waits !== undefined && phaseOf(parent) === 'awaiting-children')
    queues.change(family.queue).life.resume(parent)
}

/**
 * Detaches a child from its parent. Cancels the child if it was shelved until the parent's retry, or if it has not
 * ended and `cancels` is set.
 */
function release(queues: Queues, link: FamilyLink, cancels: boolean): void {
  const child = queues.childOf(link, true)
  queues.spend(link.result?.length ?? 0)
  queues.families.unlink(link)
  if (child === undefined) return
  const { life } = queues.change(link.queue)
  const parent = { ...(child.details.parent as Parent), isPinned: false }
  const free = life.edit(child, { details: { ...child.details, parent } })
  if ((cancels && !hasEnded(free)) || isShelved(free)) life.cancel(free)
}
