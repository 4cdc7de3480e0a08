// docs/reference/job-life.md, from the tables that the store follows.

import { type Phase, phases, type TransitionRule, transitions } from '../../src/server/store/jobs/life.ts'
import { code, page, table } from './markdown.ts'

// The manual describes the present, and `keepId` happens only when an old log is replayed.
const rules: readonly (readonly [string, TransitionRule])[] = Object.entries(transitions).filter(
  ([name]) => name !== 'keepId',
)

export function jobLifePage(): string {
  return page(
    'The life of a job',
    '`src/server/store/jobs/life.ts`',
    'The picture shows the usual course of a [job](../jobs/jobs.md). You can also cancel a job that has not ended, retry a failed or done job, and delete any job.',
    picture(),
    '## Phases',
    'The record of a job shows its state. Within a state, the store tells several phases apart.',
    table(
      ['Phase', 'State', 'Meaning'],
      Object.entries(phases).map(([name, { states, about }]) => [name, states.map(code).join(' or '), about]),
    ),
    '## Transitions',
    'A job changes in no other way.',
    table(
      ['What happens', 'From', 'To'],
      rules.map(([, { about, from, to }]) => [
        about,
        from.join(', '),
        to === 'same' ? 'the same phase' : to.join(', '),
      ]),
    ),
  )
}

function picture(): string {
  const arrows = new Set<string>()
  for (const [, { from, to, label }] of rules) {
    if (label === undefined || to === 'same') continue
    for (const before of statesOf(from))
      for (const after of statesOf(to)) if (before !== after) arrows.add(`  ${before} --> ${after}: ${label}`)
  }
  return ['```mermaid', 'stateDiagram-v2', ...arrows, '```'].join('\n')
}

/** Signals are rare, so the picture leaves them out. */
function statesOf(list: readonly (Phase | 'none')[]): readonly string[] {
  return list.flatMap((phase) =>
    phase === 'none' ? ['[*]'] : phase === 'awaiting-signals' ? [] : phases[phase].states,
  )
}
