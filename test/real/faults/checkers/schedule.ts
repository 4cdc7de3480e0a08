// Each due time of the schedule enters the log once, and not early. Only times that are over a minute late run as one.

import type { History } from '../history.ts'
import { scheduleEveryMs } from '../programs/settings.ts'
import { type Checker, neighbours, violation } from './checker.ts'
import { sequenceOf } from './commands.ts'
import { unheardOf } from './listeners.ts'

/** As the manual of the API states it. */
const maxLateMs = 60_000

function beatsOf(history: History) {
  return sequenceOf(history).flatMap((applied) => (applied.dueMs === null ? [] : [{ applied, dueMs: applied.dueMs }]))
}

export const schedule: Checker = {
  name: 'schedule',
  claim: 'Each due time runs once',
  count: (history) => beatsOf(history).length,
  *check(history) {
    const beats = beatsOf(history)
    const unheard = unheardOf(history)
    for (const { applied, dueMs } of beats)
      if (applied.timestampMs < dueMs) yield violation('A schedule ran before its time', applied)
    for (const [before, after] of neighbours(beats)) {
      const steps = (after.dueMs - before.dueMs) / scheduleEveryMs
      const isMissed = before.applied.timestampMs - (after.dueMs - scheduleEveryMs) > maxLateMs
      const isUnheard = unheard.some(({ through }) => before.applied.index < through && through < after.applied.index)
      if (steps < 1 || !Number.isInteger(steps))
        yield violation('A due time ran twice, or is not one of the schedule', before.applied, after.applied)
      else if (steps > 1 && !isMissed && !isUnheard)
        yield violation('A due time did not run', before.applied, after.applied)
    }
  },
  damage: {
    what: 'the last due time but one is missing',
    apply(history) {
      const [first, lost, last] = beatsOf(history).slice(-3)
      if (first === undefined || last === undefined) return null
      const events = history.events.filter((event) => !('dueMs' in event) || event.dueMs !== lost?.dueMs)
      return { ...history, events }
    },
  },
}
