// One step or wait of the timeline: its bar, and below it what the job has saved about it.

import { useState } from 'preact/hooks'
import { measuredDuration } from '../../../common/duration.ts'
import { jobLink } from '../../address.ts'
import type { ShownJob } from '../../node/answers.ts'
import { type Fact, Facts } from '../../parts/card.tsx'
import { JsonText } from '../../parts/json.tsx'
import { dateTime } from '../../words.ts'
import type { Row } from './rows.ts'
import { Stack } from './stack.tsx'
import type { TimeAxis } from './time-axis.ts'

interface RowProps {
  readonly job: ShownJob
  readonly row: Row
  readonly axis: TimeAxis
  readonly startsOpen: boolean
}

export function percent(share: number): string {
  return `${(share * 100).toFixed(2)}%`
}

export function TimelineRow({ job, row, axis, startsOpen }: RowProps) {
  // A row follows the job until the viewer opens or closes it.
  const [chosen, setChosen] = useState<boolean | null>(null)
  const isOpen = chosen ?? startsOpen
  const { kind, name, tone, words, span, untilMs, startedAt, isCurrent } = row
  const between = (fromMs: number, toMs: number) => ({
    left: percent(axis.placeOf(fromMs)),
    width: percent(axis.placeOf(toMs) - axis.placeOf(fromMs)),
  })
  return (
    <li class={tone} aria-current={isCurrent && 'step'}>
      <details open={isOpen} onToggle={({ currentTarget: { open } }) => open !== isOpen && setChosen(open)}>
        <summary>
          <span class="label">
            <b>{name}</b> <small>{words}</small>
          </span>
          <span class="track">
            {span && untilMs !== null && <span class="bar ahead" style={between(span.toMs, untilMs)} />}
            {span && <span class={kind === 'step' ? 'bar' : 'bar wait'} style={between(span.fromMs, span.toMs)} />}
          </span>
          <span class="length">{span && startedAt !== null && measuredDuration(span.toMs - span.fromMs)}</span>
        </summary>
        {isOpen && <Saved job={job} row={row} />}
      </details>
    </li>
  )
}

function Saved({ job, row }: Pick<RowProps, 'job' | 'row'>) {
  const { kind, name, state, error, stack, value } = row
  // A job that has ended no longer has its children.
  const hasChildren = kind === 'children' && job.state !== 'done' && job.state !== 'cancelled'
  return (
    <div class="saved">
      <Facts facts={factsOf(row)} kind="inline" />
      {error !== undefined && <p class="error">{error}</p>}
      {stack !== undefined && kind !== 'children' && <Stack stack={stack} />}
      {value !== undefined && (
        <div>
          <small>{kind === 'message' ? 'Value of the message' : 'Result'}</small>
          <JsonText value={value} />
        </div>
      )}
      {kind === 'step' && state === 'done' && value === undefined && <small>It has no result.</small>}
      {hasChildren && (
        <p>
          <a href={jobLink(job.queue, job.id, { step: name, children: state === 'failed' ? 'failed' : 'all' })}>
            List {state === 'failed' ? 'the failed' : 'its'} children below
          </a>
        </p>
      )}
    </div>
  )
}

function factsOf({ kind, state, startedAt, endedAt, untilMs, sentAt, attempts }: Row): readonly Fact[] {
  const end = { step: 'Next attempt', sleep: 'Wakes', message: 'Times out', children: '' }[kind]
  return [
    ['Started', startedAt && dateTime(startedAt)],
    [state === 'retrying' ? 'Last failed' : 'Ended', state !== 'unread' && endedAt && dateTime(endedAt)],
    [end, untilMs && dateTime(untilMs)],
    ['Message sent', sentAt && dateTime(sentAt)],
    ['Attempts', attempts],
  ]
}
