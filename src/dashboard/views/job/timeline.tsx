// The steps and waits of a job on a time axis. A long workflow is shown a page at a time, and each page has its own
// axis.

import { measuredDuration } from '../../../common/duration.ts'
import { go, jobLink, type Query } from '../../address.ts'
import type { ShownJob } from '../../node/answers.ts'
import { Card, Empty, Switch } from '../../parts/card.tsx'
import { SearchBox } from '../../parts/search-box.tsx'
import { age, count, dateTime } from '../../words.ts'
import { type Row, rowsOf } from './rows.ts'
import { type TimeAxis, timeAxis } from './time-axis.ts'
import { percent, TimelineRow } from './timeline-row.tsx'

const rowsPerPage = 25
/** A handler may have 2,000 open waits. */
const maxOpened = 3
/** A narrower stretch has no room for its length. */
const minLabelledShare = 0.12

export function Timeline({ job, query }: { readonly job: ShownJob; readonly query: Query }) {
  const nowMs = Date.now()
  const all = rowsOf(job, nowMs)
  if (all.length === 0) return null
  const linkWith = (changed: Query) => jobLink(job.queue, job.id, { ...query, from: undefined, ...changed })
  const text = query.find?.toLowerCase() ?? ''
  const rows = all.filter(
    ({ name, state }) => name.toLowerCase().includes(text) && (query.only === undefined || state !== 'done'),
  )
  const from = firstShown(rows, query.from)
  const shown = rows.slice(from, from + rowsPerPage)
  const opened = shown.filter(({ isCurrent }) => isCurrent).slice(0, maxOpened)
  const axis = axisOf(shown)
  const isLong = all.length > rowsPerPage || rows.length < all.length
  const filters = isLong && (
    <div class="buttons">
      <SearchBox label="Find a step" value={query.find} search={(find) => go(linkWith({ find }))} />
      <Switch
        label="Steps"
        choices={[
          [`All ${count(all.length)}`, linkWith({ only: undefined }), query.only === undefined],
          ['Not done', linkWith({ only: 'not-done' }), query.only !== undefined],
        ]}
      />
    </div>
  )
  return (
    <Card title="Timeline" aside={filters}>
      {shown.length === 0 ? (
        <Empty>No step matches.</Empty>
      ) : (
        <div class="timeline" style={{ '--shortened': shadingOf(axis) }}>
          {axis.toMs > 0 && <Scale axis={axis} nowMs={shown.some(({ untilMs }) => untilMs !== null) ? nowMs : null} />}
          <ol aria-label="Timeline">
            {shown.map((row) => (
              <TimelineRow key={row.key} job={job} row={row} axis={axis} startsOpen={opened.includes(row)} />
            ))}
          </ol>
        </div>
      )}
      {job.state === 'running' && (
        <p class="foot">The handler has been running for {age(job.at)}. A step appears here when it has ended.</p>
      )}
      {rows.length > rowsPerPage && (
        <RowPages from={from} total={rows.length} linkTo={(first) => linkWith({ from: String(first) })} />
      )}
    </Card>
  )
}

/** Unless the address says otherwise, the page shows where the job is now, and what has led there. */
function firstShown(rows: readonly Row[], asked: string | undefined): number {
  const current = rows.findIndex(({ isCurrent }) => isCurrent)
  const last = Math.max(rows.length - rowsPerPage, 0)
  const usual = current === -1 ? last : current - Math.floor(rowsPerPage / 2)
  return Math.min(Math.max(/^\d+$/.test(asked ?? '') ? Number(asked) : usual, 0), last)
}

function axisOf(rows: readonly Row[]): TimeAxis {
  const times = rows.flatMap(({ span, untilMs }) => (span ? [span.fromMs, span.toMs, untilMs ?? span.toMs] : []))
  const steps = rows.flatMap(({ kind, state, span }) =>
    kind === 'step' && state === 'done' && span ? [span.toMs - span.fromMs] : [],
  )
  return timeAxis(times, steps)
}

/** The background of every row. */
function shadingOf({ shortened }: TimeAxis): string {
  const stops = shortened.map(({ from, to }) => {
    const [start, end] = [`calc(${percent(from)} + 1px)`, `calc(${percent(to)} - 1px)`]
    return `transparent 0 ${start}, var(--shade) 0 ${end}`
  })
  return stops.length === 0 ? 'none' : `linear-gradient(to right, ${stops.join()}, transparent 0)`
}

/** `nowMs` is null unless the axis reaches into the future. */
function Scale({ axis, nowMs }: { readonly axis: TimeAxis; readonly nowMs: number | null }) {
  const { fromMs, toMs, shortened, placeOf } = axis
  return (
    <div class="scale">
      <span class="note">{shortened.length > 0 && 'Shaded times are shortened.'}</span>
      <div>
        <p>
          <span>{dateTime(fromMs)}</span>
          <span>{dateTime(toMs)}</span>
        </p>
        <div class="track" aria-hidden="true">
          {shortened
            .filter(({ from, to }) => to - from >= minLabelledShare)
            .map(({ from, to, lengthMs }, at) => (
              <span key={at} style={{ left: percent(from), width: percent(to - from) }}>
                {measuredDuration(lengthMs)}
              </span>
            ))}
          {nowMs !== null && (
            <span class="now" style={{ left: percent(placeOf(nowMs)) }}>
              now
            </span>
          )}
        </div>
      </div>
    </div>
  )
}

interface RowPagesProps {
  readonly from: number
  readonly total: number
  readonly linkTo: (first: number) => string
}

function RowPages({ from, total, linkTo }: RowPagesProps) {
  const to = from + rowsPerPage
  return (
    <p class="foot">
      <span>
        {count(from + 1)} to {count(to)} of {count(total)}
      </span>
      {from > 0 && <a href={linkTo(0)}>First</a>}
      {from > 0 && <a href={linkTo(Math.max(from - rowsPerPage, 0))}>Earlier</a>}
      {to < total && <a href={linkTo(to)}>Later</a>}
      {to < total && <a href={linkTo(total - rowsPerPage)}>Last</a>}
    </p>
  )
}
