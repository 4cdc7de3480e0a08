// What the plan of a restore or a recovery says: what is kept, what is lost, and what to do with the listeners.

import { plural } from '../../../common/words.ts'
import type { CommandPlan, FoundData, PlannedLoss } from './plan.ts'
import { type ChosenSource, isFromCluster } from './source.ts'
import {
  bestCopies,
  type DataCopy,
  dataCopies,
  describeData,
  longestLogFirst,
  timeOfFounding,
  type WantedMachine,
} from './survey.ts'

export function describeConsequences(
  { on, source, outcome, copy, refusals }: ChosenSource,
  machines: readonly WantedMachine[],
  { isDryRun, isVerbose }: { readonly isDryRun: boolean; readonly isVerbose: boolean },
): Pick<CommandPlan, 'notes' | 'loss'> {
  const copies = dataCopies(machines)
  // An interrupted command may have set all files of the newest cluster aside.
  const clusters = [copy, copies[0], ...machines.map(({ data }) => data)].map((each) => each?.cluster)
  const present = bestCopies(copies).filter(({ cluster }) => clusters.includes(cluster))
  const { summary } = outcome ?? {}
  const loss = outcome && !copy ? lossOfRestore(outcome, present) : null
  const hasListeners = machines.some(({ listed }) => listed.settings.APP_WEBHOOK_URL)
  const listeners = [
    summary?.listeners ??
      (hasListeners &&
        'A listener that has a lost command stops, and its database may be the only copy of that command.'),
    outcome &&
      source.kind === 'restore' &&
      source.listenerAt !== undefined &&
      `The position of your dump, ${source.listenerAt}, fits.`,
    hasListeners && "This changes no listener's database. Dump each one first, if it still exists.",
  ]
  const notes = [
    copy && `Keeps ${describeData(copy)}.`,
    summary?.keeps ?? outcome?.text,
    ...(copy ? lossesOfRecovery(copy, present, copies) : [loss?.note ?? summary?.loses]),
    listeners.filter(Boolean).join(' '),
    ...present.map((best) => runningOn(best, machines)),
    ...(summary?.notUsed ?? []),
    ...refusals.map((refusal) => `Not used: ${refusal}`),
    ...(isVerbose ? (summary?.details ?? []) : []),
    isDryRun &&
      source.kind === 'restore' &&
      source.backup !== null &&
      `A dry run sends no backup, so it has not checked whether ${on} can load it${outcome ? '' : `, or has the log up to ${source.until}. The files of ${source.backup} do not reach that point. The restore would LOSE every later write`}.`,
  ]
  return { notes: notes.flatMap((note) => note || []), ...(loss && { loss }) }
}

/** Null if no machine has a write to lose. */
function lossOfRestore(kept: FoundData, present: readonly DataCopy[]): PlannedLoss | null {
  if (present.length === 0) return null
  const { index } = kept.last
  const hasPoint = (best: DataCopy) => isFromCluster(kept, best)
  const count = (best: DataCopy) => Math.max(best.last.index - (hasPoint(best) ? index : best.after), 0)
  const what = present.map((best) =>
    hasPoint(best)
      ? `every write after ${kept.timestamp} (entry ${index})`
      : `every write of the cluster ${best.cluster.slice(0, 8)}, which began at ${timeOfFounding(best)}, and earlier ones that the restored data lacks`,
  )
  const entries = present.reduce((sum, best) => sum + count(best), 0)
  const note = `LOSES ${what.join(', and ')}: at least ${plural(entries, 'log entry', 'log entries')} so far, with the nodes' own. Jobs that have finished since then run again, and a repeated request applies again. \`raft-sidecar cluster status\` will say how to undo this.`
  return { note, scope: `${index} ${what.toSorted().join()}`, entries }
}

function lossesOfRecovery(kept: DataCopy, present: readonly DataCopy[], copies: readonly DataCopy[]): string[] {
  const lines = present.flatMap((best) => {
    const isRival = kept.cluster !== best.cluster
    if (!isRival && longestLogFirst(best, kept) >= 0) return []
    const after = isRival ? best.after : kept.last.index
    const time = after === best.after ? timeOfFounding(best) : kept.timestamp
    return `LOSES every write after entry ${after}${time ? ` of ${time}` : ''}. ${best.path} has ${describeData(best)} (later entries, with the nodes' own: ${Math.max(best.last.index - after, 0)}).${isRival ? ' Earlier writes survive only if the chosen data has them.' : ''}`
  })
  const own = copies.filter(({ cluster }) => cluster === kept.cluster)
  const absent = kept.members.filter(
    ({ id }) => !own.some(({ on, old }) => on === id && (old === null || kept.old !== null)),
  )
  if (absent.length > 0)
    lines.push(
      `LOSES every write after entry ${kept.last.index} that reached only ${absent.map(({ id }) => id).join(' or ')}, if there are any.`,
    )
  if (copies.some(({ old }) => old === null))
    lines.push('Each machine keeps its present files. `raft-sidecar cluster status` says how to go back to them.')
  return lines
}

function runningOn(best: DataCopy, machines: readonly WantedMachine[]): string | undefined {
  const [first] = machines
    .flatMap(({ firstTry }) => (firstTry?.cluster === best.cluster ? [firstTry] : []))
    .sort(longestLogFirst)
  const hasRunOn = first && best.last.index > first.last.index
  return hasRunOn ? 'The old cluster has run on since your first try, and may have taken writes.' : undefined
}
