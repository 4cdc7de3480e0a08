// Ends a command that loads the whole store before its heap is full. Node.js would otherwise abort without advice.

import { setImmediate } from 'node:timers/promises'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { exitCodes, FatalError } from '../../server/base/errors.ts'
import { nodeOptions } from '../../server/config/environment.ts'
import { oldSpaceBytes } from '../../server/node/shared/heap.ts'
import type { NextTurn } from '../../server/store/snapshot.ts'

const MiB = 1024 * 1024
/**
 * Shares of the heap limit. Use above `collect` forces a garbage collection. The command fails if use then stays above
 * `refuse`.
 */
const shares = { collect: 0.85, refuse: 0.75 }

/** The returned function rejects with FatalError once the heap is nearly full. */
export function watchHeap(): NextTurn {
  const limitBytes = oldSpaceBytes(getHeapStatistics().heap_size_limit, [nodeOptions(), ...process.execArgv].join(' '))
  const usedShare = () => getHeapStatistics().used_heap_size / limitBytes
  return async () => {
    await setImmediate()
    if (usedShare() < shares.collect) return
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    if (usedShare() < shares.refuse) return
    const mib = Math.ceil(limitBytes / MiB)
    const what = `This command loads the whole store, and its heap of ${mib} MiB is too small for that`
    const advice = `Repeat it with NODE_OPTIONS=--max-old-space-size=${2 * mib} or more, on a machine with that much free memory`
    throw new FatalError(exitCodes.configuration, `${what}. Nothing was changed. ${advice}.`)
  }
}
