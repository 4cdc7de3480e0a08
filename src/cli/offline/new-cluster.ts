// What `restore` and `recover` share: writing the new cluster's data directory, and the sentences that both print.

import { randomBytes } from 'node:crypto'
import type { EntryId } from '../../server/raft/entry.ts'
import { saveCommandNote } from '../../server/recovery/named-command.ts'
import { beginCluster, type NewCluster } from '../../server/recovery/new-cluster.ts'
import type { ClusterPlan } from '../../server/recovery/plan.ts'
import type { HeldDirectory } from '../../server/recovery/replace-files.ts'
import type { ReplayOptions } from '../../server/recovery/replay.ts'
import { commandDigest } from '../../server/storage/command-digest.ts'
import { giveToOwner } from '../../server/storage/disk/node-disk.ts'
import { cliExitCodes } from '../exit-codes.ts'
import type { Printed } from '../sidecar-call.ts'
import { watchHeap } from './heap.ts'
import { holding, type Replacement } from './holding.ts'

export interface Target extends Pick<NewCluster, 'others' | 'queues' | 'segmentBytes' | 'sources'> {
  readonly directory: string
  readonly identity: Omit<NewCluster['identity'], 'incarnation'>
  /** Where the data directory's current files are moved. Null means that the directory must not hold a node's files. */
  readonly replacement: Replacement | null
}

const progressEveryMs = 2000

/** Returns the options for an offline replay of the log, which watch the heap and print progress through `warn`. */
export function replayOptions(warn: (sentence: string) => void): ReplayOptions {
  let shownMs = performance.now()
  return {
    digest: commandDigest,
    nextTurn: watchHeap(),
    onProgress(step, share) {
      if (performance.now() - shownMs < progressEveryMs) return
      shownMs = performance.now()
      warn(`${step}: ${Math.floor(100 * share)}%`)
    },
  }
}

/** Writes the data directory of the planned new cluster. Resolves with the entry after which its log begins. */
export function carryOut(
  plan: ClusterPlan,
  { directory, identity, replacement, ...options }: Target,
): Promise<EntryId> {
  const begin = (held: HeldDirectory) =>
    beginCluster(plan, {
      ...options,
      held,
      oldName: replacement?.oldName ?? null,
      unixMs: Date.now(),
      random: Math.random(),
      identity: { ...identity, incarnation: randomBytes(8).toString('hex') },
      async onWritten(path) {
        if (replacement?.named)
          await saveCommandNote(held.disk, path, { ...replacement.named, name: replacement.oldName })
        await giveToOwner(directory)
        await giveToOwner(path)
      },
    })
  return replacement === null ? holding(directory, begin) : begin(replacement)
}

/**
 * Returns the output of a `restore` or `recover` that refused, because other nodes may have a cluster. `json` has the
 * other output fields.
 */
export function refusedFor(objections: readonly string[], json: Readonly<Record<string, unknown>>): Printed {
  const text = `${describeObjections(objections)}\nWith --force, the new cluster begins in any case.`
  return { json: { ...json, objections }, text, exitCode: cliExitCodes.refused }
}

export function describeObjections(objections: readonly string[]): string {
  const lines = objections.map((objection) => `\n- ${objection}`)
  return `Nothing was changed, because the new cluster would not be the only one:${lines.join('')}`
}

export const beginsPaused = 'Its queues and schedules begin paused. When it runs, `raft-sidecar resume` lists them.'

/** What to do after `restore` and `recover`. */
export function nextSteps(name: string, after: EntryId): string {
  return `Its indexes continue after ${after.index}, and its terms after ${after.term}: none of the old cluster repeats.
Start ${name}. On each other machine, run \`raft-sidecar reset\` and start the node: it joins. Do not restore or recover there.
Those machines need this release too.`
}
