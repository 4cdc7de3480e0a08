// The figures of a run.

import { sharingOf } from '../checkers/barriers.ts'
import { groupBy } from '../checkers/checker.ts'
import { recoveriesOf } from '../checkers/recovery.ts'
import { demandsOf } from '../checkers/status.ts'
import { eventsOf, type History, type Operation } from '../history.ts'

export function hasSucceeded({ outcome, error }: Operation): boolean {
  return outcome === 'ok' && error === null
}

export function startOf(history: History): number {
  return eventsOf(history, 'began')[0]?.atMs ?? 0
}

export function figure(count: number): string {
  return count.toLocaleString('en')
}

export function summaryOf(history: History): string {
  const { operations, events } = history
  const minutes = ((events.at(-1)?.atMs ?? 0) - startOf(history)) / 60_000
  const faults = new Set(eventsOf(history, 'fault').map(({ number }) => number)).size
  const terms = new Set(eventsOf(history, 'leads').map(({ term }) => term)).size
  const failed = operations.filter((operation) => !hasSucceeded(operation)).length
  const recoveryMs = Math.max(...recoveriesOf(history).values())
  const recovery = Number.isFinite(recoveryMs)
    ? ` Everything worked again ${(recoveryMs / 1000).toFixed(1)} s after the last fault.`
    : ''
  const calls = `${figure(operations.length)} operations, of which ${figure(failed)} failed or got no answer`
  const [barriers, commands] = (['barrier', 'command'] as const).map((kind) => figure(sharingOf(history, kind).length))
  const sharing = `${barriers} barriers and ${commands} commands with a key or a trace shared a request.`
  return `${minutes.toFixed(1)} minutes, ${faults} faults, ${terms} terms with a leader, ${calls}.${recovery} ${sharing} ${demandsIn(history)}`
}

function demandsIn(history: History): string {
  const demands = demandsOf(history)
  if (demands.length === 0) return 'No symptom lasted so long that the status had to show it.'
  const kinds = [...groupBy(demands, ({ symptom }) => symptom.kind)].map(
    ([kind, all]) => `${kind}: ${figure(all.length)}`,
  )
  return `The status had to show a problem ${figure(demands.length)} times (${kinds.join(', ')}).`
}
