// How large a store the heap of a process can hold, so that the store is full before the heap is.

import { heapPerCountedByte } from '../../store/size.ts'
import { reserveShare } from '../../store/tables.ts'

const MiB = 1024 * 1024
/** Ordinary data stays well below the factor, which leaves the garbage collector room to work. */
const heapPerLimitByte = (1 + reserveShare) * heapPerCountedByte
/** The program, requests in progress, and the tables that have limits in numbers, such as idempotency keys. */
const besideStoreBytes = 96 * MiB
const nodeRelease = Number.parseInt(process.versions.node, 10)
/** The limit of the heap includes up to this much for new objects, which holds nothing for long. */
const youngBytes = (nodeRelease < 23 ? 48 : nodeRelease < 26 ? 192 : 96) * MiB
/** The runtime, its threads and the buffers. */
const besideHeapBytes = 128 * MiB
export const largestDefaultBytes = 1024 * MiB
/** Machines of one kind differ a little in their memory, and should still get the same default. */
const defaultStepBytes = 16 * MiB

/**
 * The limit to use for sizing the store. On a small machine, the space for new objects is below `youngBytes`. So the
 * real limit would understate a size that the user has set, and our own advice would never be enough.
 */
export function usableHeapBytes(heapLimitBytes: number, nodeOptions: string): number {
  const givenBytes = givenOldSpaceBytes(nodeOptions)
  return givenBytes === 0 ? heapLimitBytes : Math.max(heapLimitBytes, givenBytes + youngBytes)
}

/** The part of the heap that can hold lasting objects. A small machine has less room for new ones. */
export function oldSpaceBytes(heapLimitBytes: number, nodeOptions: string): number {
  return givenOldSpaceBytes(nodeOptions) || Math.max(heapLimitBytes - youngBytes, 0.75 * heapLimitBytes)
}

function givenOldSpaceBytes(nodeOptions: string): number {
  return MiB * Number([...nodeOptions.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1] ?? 0)
}

/** The largest MAX_STORE_BYTES that this heap holds, with the reserve. */
function largestLimitBytes(heapLimitBytes: number): number {
  // A very small machine also has less room for new objects.
  return Math.max((heapLimitBytes - youngBytes - besideStoreBytes) / heapPerLimitByte, heapLimitBytes / 8)
}

/** MAX_STORE_BYTES when it is not set. A store that is larger already still loads, and is full. */
export function defaultStoreBytes(heapLimitBytes: number): number {
  return roundedDown(Math.min(largestLimitBytes(heapLimitBytes), largestDefaultBytes))
}

/** The value of --max-old-space-size for this limit. A node that receives a snapshot holds two stores for a moment. */
function neededHeapMiB(maxStoreBytes: number): number {
  return Math.ceil((maxStoreBytes * Math.max(heapPerLimitByte, 2) + besideStoreBytes) / MiB)
}

/**
 * The value of --max-old-space-size for this limit. Null when the default heap should stay, which is never lowered.
 * The heap stays within the memory, so that `heapShortage` still warns of a limit that the machine cannot hold.
 */
export function derivedHeapMiB(given: {
  readonly maxStoreBytes: number
  readonly heapLimitBytes: number
  readonly memoryBytes: number
}): number | null {
  if (given.maxStoreBytes <= Math.min(largestLimitBytes(given.heapLimitBytes), given.heapLimitBytes / 2)) return null
  const availableMiB = Math.floor((given.memoryBytes - youngBytes - besideHeapBytes) / MiB)
  // The default includes a space for new objects, whose size is unknown on a small machine.
  const defaultMiB = Math.ceil(given.heapLimitBytes / MiB)
  if (availableMiB < defaultMiB) return null
  return Math.min(Math.max(neededHeapMiB(given.maxStoreBytes), defaultMiB), availableMiB)
}

/** What is wrong, and what to do. Null when the heap holds a store with this limit. */
export function heapShortage(
  id: string,
  maxStoreBytes: number,
  heapLimitBytes: number,
): { readonly what: string; readonly next: string } | null {
  const largestBytes = largestLimitBytes(heapLimitBytes)
  if (maxStoreBytes <= largestBytes) return null
  const neededMiB = neededHeapMiB(maxStoreBytes)
  return {
    what: `The heap of ${id} is too small for MAX_STORE_BYTES, so the process may run out of memory before the store is full.`,
    next: `Give ${id} the same limit as the leader and enough memory, or set MAX_STORE_BYTES=${roundedDown(largestBytes) / MiB}MiB on every member. If you use the npm package or set the heap yourself, the present limit needs NODE_OPTIONS=--max-old-space-size=${neededMiB} too.`,
  }
}

/**
 * Node.js fits its heap to the limit of a cgroup, but not to a small one, not to that of a parent, and not with
 * --max-old-space-size. Null when the heap fits. Without a limit, `memoryBytes` is undefined, 0 or huge.
 */
export function memoryShortage(id: string, heapLimitBytes: number, memoryBytes: number | undefined): string | null {
  if (!memoryBytes || memoryBytes > heapLimitBytes) return null
  const [heap, memory] = [heapLimitBytes, memoryBytes].map((bytes) => Math.round(bytes / MiB))
  return `The heap of ${id} may grow to ${heap} MiB, but its memory is limited to ${memory} MiB, so the kernel may kill it before the store is full. Raise the limit, or lower --max-old-space-size in NODE_OPTIONS.`
}

function roundedDown(bytes: number): number {
  const step = bytes < defaultStepBytes ? MiB : defaultStepBytes
  return Math.floor(bytes / step) * step
}
