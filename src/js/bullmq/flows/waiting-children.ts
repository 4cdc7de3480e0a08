// The end of an attempt by which a job waits for the children that it has added.

import { refusals } from '../errors.ts'
import type { Methods } from '../sidecar-queue.ts'
import { endAttempt } from '../workers/finishing.ts'
import { childKeysOf, conditionOn, entryName, hasEntry } from './dependencies.ts'
import { placeOfParent } from './flows.ts'

export const waitingChildren = {
  async moveToWaitingChildren(queue, id, lock, { child } = {}) {
    const command = 'moveToWaitingChildren'
    const next = await endAttempt(queue, id, lock, command, async (plan) => {
      // The job has got its children since its start.
      const record = await queue.job(id)
      if (record === null) throw refusals.missingJob(id, command)
      const { meta = {} } = record
      if (childKeysOf(meta, 'failed').length > 0) throw refusals.failedChildren(id, command)
      const key = child && `${child.queue}:${child.id}`
      if (key ? !hasEntry(record, 'unprocessed', key) : childKeysOf(meta, 'unprocessed').length === 0) return null
      const isOpen = key ? { hasMeta: entryName('unprocessed', key) } : { awaits: true }
      // A child that fails this job meanwhile leaves a signal that never comes.
      const hasNoFailure =
        meta.deferredFailure === undefined ? { lacksMeta: 'deferredFailure' } : { version: record.version }
      plan.if.push(conditionOn({ queue, id }, { ...isOpen, ...hasNoFailure }))
      return { waitForChildren: true, ...placeOfParent(record.priority !== 0) }
    })
    return next !== false
  },
} satisfies Methods
