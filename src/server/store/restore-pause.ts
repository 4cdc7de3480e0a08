// `restore --paused` pauses everything that the backup holds, until a person resumes it. A queue that was paused
// before the backup is not marked, so resuming all leaves it paused.

import type { Tables } from './tables.ts'

/** Returns the number of queues and schedules that it has paused. */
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

/** Resumes one schedule, or with null all that a restore has paused. Returns how many were paused. */
export function resumeAfterRestore({ queues, schedules }: Tables, only: string | null): number {
  const pausedQueues = queues.all().filter(({ isPausedByRestore }) => isPausedByRestore && only === null)
  const pausedSchedules = schedules.all().filter(({ name, isPaused }) => isPaused && name === (only ?? name))
  for (const { name } of pausedQueues) queues.change(name).configure({ paused: false })
  for (const { isPaused: _, ...schedule } of pausedSchedules) schedules.put(schedule)
  return pausedQueues.length + pausedSchedules.length
}
