// What a signed command has changed. A command that changes nothing leaves no line, so an application can set the same
// settings and schedules at each start.

import { type FailureTarget, targetText } from '../../../common/failure-target.ts'
import type { StoreCommand } from '../command.ts'
import type { Queues } from '../jobs/queues.ts'
import {
  defaultsAt,
  knownSettings,
  type QueueSetting,
  queueSettings,
  type Rate,
  type SomeQueueSettings,
  settingRows,
} from '../jobs/settings.ts'
import type { Schedule, Schedules } from '../schedules.ts'
import type { Effect } from './audit.ts'

interface Watched {
  readonly version: number
  readonly queues: Pick<Queues, 'get'>
  readonly schedules: Pick<Schedules, 'get'>
}

/** The fields of a result that say how much has changed. */
interface Result {
  readonly ok: boolean
  readonly count?: number
  readonly deleted?: number
  readonly existed?: boolean
  readonly transactions?: readonly unknown[]
}

const uncounted: Effect = { count: null }

/** Call it before the command is applied, and the returned function afterwards. */
export function watchEffect(store: Watched, command: StoreCommand): (result: Result) => Effect {
  const effectOf = watch(store, command)
  return (result) => (result.ok ? effectOf(result) : null)
}

function watch({ version, queues, schedules }: Watched, command: StoreCommand): (result: Result) => Effect {
  switch (command.op) {
    case 'note':
      return () => (command.isAction ? uncounted : null)
    case 'erase':
      return () => uncounted
    case 'configure': {
      const before = queues.get(command.queue)?.settings ?? defaultsAt(version)
      const given = knownSettings(command.settings, version)
      const changed = settingRows.flatMap(([name]) => {
        const [old, next] = [before[name], given[name]].map((value) => shown(value, name))
        return next === undefined || next === old ? [] : [`${name}=${next}`]
      })
      return () => (changed.length === 0 ? null : { count: null, detail: changed.join(' ') })
    }
    case 'schedule': {
      const before = definitionOf(schedules.get(command.name))
      return () => (definitionOf(schedules.get(command.name)) === before ? null : uncounted)
    }
    case 'delete-queue': {
      const queue = queues.get(command.queue)
      // The jobs of an earlier deletion may still be there, and must not count twice.
      const count = queue?.isBeingDeleted ? null : (queue?.jobs.size ?? 0)
      return () => (queue === undefined ? null : { count })
    }
    default:
      return (result) => {
        const count = countOf(result)
        return count === 0 ? null : { count }
      }
  }
}

function shown(value: SomeQueueSettings[QueueSetting], name: QueueSetting) {
  if (typeof value !== 'object' || value === null) return value
  return queueSettings[name].kind === 'target'
    ? targetText(value as FailureTarget)
    : `${(value as Rate).jobs}/${(value as Rate).perMs}ms`
}

function definitionOf(schedule: Schedule | undefined): string {
  return JSON.stringify([schedule?.timing, schedule?.missed, schedule?.job, schedule?.json])
}

function countOf({ count, deleted, transactions, existed }: Result): number {
  return count ?? deleted ?? transactions?.filter((each) => Array.isArray(each)).length ?? Number(existed ?? false)
}
