// A restore pauses everything that the backup holds, until a person resumes it. A queue or schedule that
// was paused before the backup is not marked, so resuming all leaves it paused.

import { isPausedByRestore } from './schedules.ts'
import type { Tables } from './tables.ts'

/** Pauses all queues and schedules for a restore. Returns how many were not paused before. */
export function pauseAll({ queues, schedules }: Tables): number {
  const activeQueues = queues.all().filter(({ settings }) => !settings.paused)
  const activeSchedules = schedules.all().filter(({ isPaused }) => !isPaused)
  for (const { name } of activeQueues) {
    const queue = queues.change(name)
    queue.configure({ paused: true })
    queue.isPausedByRestore = true
  }
  for (const schedule of activeSchedules) schedules.put({ ...schedule, isPaused: true })
  return activeQueues.length + activeSchedules.length
}

/** Resumes the queues and schedules that a restore has paused. Returns their number. */
export function resumeAll({ queues, schedules, now }: Tables): number {
  const pausedQueues = queues.all().filter((queue) => queue.isPausedByRestore)
  const pausedSchedules = schedules.all().filter(isPausedByRestore)
  for (const { name } of pausedQueues) queues.change(name).configure({ paused: false })
  for (const { name } of pausedSchedules) schedules.resume(name, now)
  return pausedQueues.length + pausedSchedules.length
}
