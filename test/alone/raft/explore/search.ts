// Visits every state that a cluster can reach within the bounds of a scenario, and checks the invariants in each.
// The search is breadth first, so the first violation has the shortest trace. It never looks at a clock.

import { type Bounds, Cluster, type State, type Trail } from './cluster.ts'
import type { Core } from './core.ts'
import { checkLogs, type Violation } from './invariants.ts'
import type { NodeState } from './steps.ts'
import { RowSet } from './values.ts'

export type Outcome =
  | { readonly kind: 'complete'; readonly states: number; readonly unusedActions: readonly string[] }
  | { readonly kind: 'incomplete'; readonly states: number }
  | ({ readonly kind: 'violation'; readonly states: number; readonly trace: string } & Violation)

export interface Search extends Bounds {
  /** A search that finds more states ends as incomplete. */
  readonly maxStates: number
}

export function explore(core: Core, scenario: Search): Outcome {
  const outcome = search(new Cluster(core, scenario, true), scenario.maxStates)
  if (outcome.kind !== 'violation') return outcome
  // A shortcut can replace a loss by a delivery, which makes the trace longer.
  const plain = search(new Cluster(core, scenario, false), scenario.maxStates)
  return plain.kind === 'violation' ? plain : outcome
}

/** `visit` sees each state once. */
export function search(cluster: Cluster, maxStates: number, visit?: (state: State) => void): Outcome {
  const { start } = cluster
  const seen = new RowSet()
  const checked = new RowSet()
  const size = start.nodes.length
  const row = new Int32Array(2 * size + 2)
  const logsRow = new Int32Array(size + 1)

  function isNew({ nodes, inboxes, past, spent }: State): boolean {
    for (let i = 0; i < size; i++) {
      row[i] = nodes[i]?.id ?? 0
      row[size + i] = inboxes[i]?.id ?? 0
    }
    row[2 * size] = past.id
    row[2 * size + 1] = spent
    return seen.add(row)
  }

  function violationOf({ nodes, past }: State): Violation | null {
    for (let i = 0; i < size; i++) logsRow[i] = nodes[i]?.logs.id ?? 0
    logsRow[size] = past.id
    if (!checked.add(logsRow)) return null
    const logs = nodes.map((node) => node.logs)
    return past.violation ?? checkLogs(logs, past)
  }

  // Each level holds the new states that are one step further from the start.
  for (let level: (State | null)[] = [null]; level.length > 0;) {
    const nextLevel: State[] = []
    for (const previous of level) {
      for (const state of previous === null ? [start] : cluster.successors(previous)) {
        if (!isNew(state)) continue
        visit?.(state)
        const violation = violationOf(state)
        if (violation !== null)
          return { kind: 'violation', states: seen.size, ...violation, trace: traceOf(start, state, violation) }
        if (seen.size > maxStates) return { kind: 'incomplete', states: seen.size }
        nextLevel.push(state)
      }
    }
    level = nextLevel
  }
  return { kind: 'complete', states: seen.size, unusedActions: cluster.unusedActions }
}

function traceOf(start: State, { trail }: State, { invariant, detail }: Violation): string {
  const steps: Trail[] = []
  for (let step = trail; step !== null; step = step.previous) steps.unshift(step)
  return [
    `The invariant "${invariant}" is broken: ${detail}.`,
    'Entry 2/t1 has index 2 and term 1. A message that no step receives is lost or late. At the start:',
    ...start.nodes.map((node) => `    ${describeNode(node)}`),
    ...steps.map(({ node, event }, i) => `${i + 1}. ${node.logs.node} ${event.says}\n    ${describeNode(node)}`),
  ].join('\n')
}

function describeNode({ logs: { node, log, disk }, role, term, commitIndex }: NodeState): string {
  const saved = `${disk}` === `${log}` ? 'all saved' : `on disk [${disk.join(', ')}]`
  return `${node} is a ${role} in term ${term} with commit index ${commitIndex}, log [${log.join(', ')}], ${saved}`
}
