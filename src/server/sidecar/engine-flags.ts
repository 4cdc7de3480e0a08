// Adapts V8 to a process that runs for months beside an application.

import { PerformanceObserver } from 'node:perf_hooks'
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8'

const largeHeapBytes = 200 * 1024 * 1024
const checkHeapEveryMs = 5000
/** V8 doubles the space for new objects until it is larger than this, so it ends at 8 MiB. */
const youngBytes = 6 * 1024 * 1024

/** Call it after the start, because a changed flag makes Node compile its own modules again. */
export function setEngineFlags(): void {
  // On a busy machine, a minor garbage collection would wait for helper threads that get no core.
  setFlagsFromString('--no-parallel-scavenge')
  if (process.versions.node.startsWith('20.')) tuneCompiler()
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
  // Under load, V8 would grow the space for new objects to 16 MiB, and in Node 24 to 64. It takes that twice, and the
  // buffers of dead objects are freed only when it is full. A running process cannot set a limit, so it stops the
  // growth, and allows it again when V8 has shrunk the space. Beside a large store, fewer collections are worth more.
  let mayGrow = true
  new PerformanceObserver(() => {
    const wanted = growthPercent === 25 || youngCapacityBytes() < youngBytes
    if (wanted !== mayGrow) setFlagsFromString(`--semi-space-growth-factor=${wanted ? 2 : 1}`)
    mayGrow = wanted
  }).observe({ type: 'gc' })
}

/** Node 20 has only one optimising compiler, which is slow. Node 24 has a quick one too, and needs none of this. */
function tuneCompiler(): void {
  // By default, the code that runs once per round would be optimised only after minutes of load. A still lower budget
  // helps under full load, but delays the first jobs of a quiet node.
  setFlagsFromString('--interrupt-budget=15000')
  // The compiler competes with the node for the cores, and this saves it some time.
  setFlagsFromString('--no-turbo-loop-peeling')
}

function youngCapacityBytes(): number {
  const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space')
  return space === undefined ? 0 : space.space_used_size + space.space_available_size
}
