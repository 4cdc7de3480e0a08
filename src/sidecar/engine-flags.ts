// Adapts V8 to a process that runs for months beside an application.

import { getHeapStatistics, setFlagsFromString } from 'node:v8'

const largeHeapBytes = 200 * 1024 * 1024
const checkHeapEveryMs = 5000

/** Call it after the start, because a changed flag makes Node compile its own modules again. */
export function setEngineFlags(): void {
  // On a busy machine, a minor garbage collection would wait for helper threads that get no core.
  setFlagsFromString('--no-parallel-scavenge')
  // Node 20 would optimise the code that runs once per round only after minutes of load. Later ones lack this flag.
  if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=15000')
  // By default, V8 lets garbage grow to four times the live data, which looks like a leak. Even half of a large store
  // is much memory, so it gets more frequent collections.
  let growthPercent = 0
  function limitGarbage(): void {
    const wanted = getHeapStatistics().used_heap_size < largeHeapBytes ? 50 : 25
    if (wanted !== growthPercent) setFlagsFromString(`--heap-growing-percent=${wanted}`)
    growthPercent = wanted
  }
  limitGarbage()
  setInterval(limitGarbage, checkHeapEveryMs).unref()
}
