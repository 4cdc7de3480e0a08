// Node.js fixes the size of its heap before it runs any code. So the launcher script (deb, archive, container image)
// first runs this file to get the heap option for MAX_STORE_BYTES, and then starts the program with that option.

import { totalmem } from 'node:os'
import { getHeapStatistics } from 'node:v8'
import { givenStoreBytes } from '../config/config.ts'
import { nodeOptions } from '../config/environment.ts'
import { derivedHeapMiB } from '../node/shared/heap.ts'
import { memoryLimitBytes } from './memory-limit.ts'

/** Fraction of the machine's memory that this process may use. The rest is left to the system and the application. */
const shareOfMachine = 7 / 8

/** Returns the --max-old-space-size option that fits MAX_STORE_BYTES. Empty when the heap should stay as it is. */
export function heapFlag(): string {
  const maxStoreBytes = givenStoreBytes()
  const isChosenByUser = /--max[-_](old[-_]space|heap)[-_]size/.test(nodeOptions())
  if (maxStoreBytes === null || isChosenByUser) return ''
  const heapMiB = derivedHeapMiB({
    maxStoreBytes,
    heapLimitBytes: getHeapStatistics().heap_size_limit,
    memoryBytes: Math.min(totalmem() * shareOfMachine, memoryLimitBytes()),
  })
  return heapMiB === null ? '' : `--max-old-space-size=${heapMiB}`
}
