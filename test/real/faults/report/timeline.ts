// The picture of a run: faults, leaders, latency and failed operations over one axis of time.

import { groupBy } from '../checkers/checker.ts'
import { eventsOf, type History } from '../history.ts'
import { html, type Markup } from './html.ts'
import { hasSucceeded, startOf } from './summary.ts'

const left = 110
const rowHeight = 18
const latencyHeight = 130
const bucketMs = 1000

interface Axis {
  readonly startMs: number
  readonly endMs: number
  readonly right: number
  x(atMs: number): number
}

/** Its coordinates begin at 0. */
interface Panel {
  readonly title: string
  readonly height: number
  readonly shapes: readonly Markup[]
}

/** `marksMs` are the times of violations. */
export function timelineOf(history: History, marksMs: readonly number[]): Markup {
  const startMs = startOf(history)
  const endMs = Math.max(history.events.at(-1)?.atMs ?? 0, startMs + bucketMs)
  const width = Math.round(Math.max(1120, (endMs - startMs) / 125))
  const x = (atMs: number) => Math.round(10 * (left + (width * (atMs - startMs)) / (endMs - startMs))) / 10
  const axis = { startMs, endMs, right: left + width, x }
  const nodes = [...new Set(history.operations.map(({ node }) => node))].sort()
  const panels = [
    faults(history, axis),
    leaders(history, axis, nodes),
    latency(history, axis),
    failures(history, axis, nodes),
  ]
  let top = 0
  const drawn = panels.map(({ title, height, shapes }) => {
    const y = top + 34
    top = y + height + 6
    return html`<g transform="translate(0 ${y})"><text class="title" y="-11">${title}</text>${shapes}</g>`
  })
  const ticks = Array.from({ length: Math.floor((endMs - startMs) / 10_000) + 1 }, (_, i) => {
    const at = x(startMs + i * 10_000)
    return html`<path class="grid" d="M${at} 24V${top}"/><text x="${at}" y="${top + 14}" text-anchor="middle">${i * 10} s</text>`
  })
  const marks = marksMs.map((atMs) => html`<path class="mark" d="M${x(atMs)} 24V${top}"/>`)
  return html`<svg width="${axis.right + 24}" height="${top + 22}" role="img" aria-label="Timeline">${ticks}${drawn}${marks}</svg>`
}

function label(text: string, y: number): Markup {
  return html`<text x="${left - 8}" y="${y}" text-anchor="end">${text}</text>`
}

function bar(from: number, until: number, row: number, kind: string, title: string, text = ''): Markup {
  const width = Math.max(Math.round(10 * (until - from)) / 10, 2)
  // The inner picture cuts off a text that is too long.
  return html`<svg x="${from}" y="${row * rowHeight}" width="${width}" height="${rowHeight - 2}"><title>${title}</title><rect class="${kind}" width="100%" height="100%"/><text class="inside" x="2" y="12">${text}</text></svg>`
}

function faults(history: History, { x, endMs }: Axis): Panel {
  const healed = new Map(eventsOf(history, 'healed').map(({ number, atMs }) => [number, atMs]))
  const begun = eventsOf(history, 'fault')
  const shapes: Markup[] = []
  let rows = 0
  for (const [group, ofGroup] of groupBy(
    begun.toSorted((a, b) => a.group.localeCompare(b.group)),
    ({ group }) => group,
  )) {
    shapes.push(label(group, rows * rowHeight + 12))
    const freeFromMs: number[] = []
    for (const { number, name, what, atMs } of ofGroup) {
      const nextStep = ofGroup.find((step) => step.number === number && step.atMs > atMs)
      const untilMs = nextStep?.atMs ?? healed.get(number) ?? endMs
      const row = [...freeFromMs, 0].findIndex((freeMs) => freeMs <= atMs)
      freeFromMs[row] = untilMs
      shapes.push(bar(x(atMs), x(untilMs), rows + row, group, `${name}: ${what}`, name))
    }
    rows += freeFromMs.length
  }
  return { title: 'Faults', height: rows * rowHeight, shapes }
}

function leaders(history: History, { x }: Axis, nodes: readonly string[]): Panel {
  const reigns = groupBy(eventsOf(history, 'leads'), ({ node, term }) => `${node} leads in term ${term}`)
  const bars = [...reigns].flatMap(([title, seen]) => {
    // A leader that did not answer for a while gets a gap.
    const isApart = (i: number) =>
      (seen[i + 1]?.atMs ?? Number.POSITIVE_INFINITY) - (seen[i]?.atMs ?? Number.NEGATIVE_INFINITY) > 2000
    const firsts = seen.filter((_, i) => isApart(i - 1))
    const lasts = seen.filter((_, i) => isApart(i))
    return firsts.map(({ node, atMs }, i) =>
      bar(x(atMs), x((lasts[i]?.atMs ?? atMs) + 400), nodes.indexOf(node), 'leader', title),
    )
  })
  const labels = nodes.map((node, row) => label(node, row * rowHeight + 12))
  return { title: 'Leader', height: nodes.length * rowHeight, shapes: [...labels, ...bars] }
}

function latency(history: History, { x, startMs, right }: Axis): Panel {
  const y = (ms: number) => Math.round(latencyHeight * (1 - Math.min(Math.max(Math.log10(ms), 0), 4) / 4))
  const scale = [1, 10, 100, 1000, 10_000].map(
    (ms) =>
      html`<path class="grid" d="M${left} ${y(ms)}H${right}"/>${label(ms < 1000 ? `${ms} ms` : `${ms / 1000} s`, y(ms) + 4)}`,
  )
  const seconds = groupBy(history.operations.filter(hasSucceeded), ({ calledMs }) =>
    Math.floor((calledMs - startMs) / bucketMs),
  )
  const ranges = [...seconds].map(([second, operations]) => {
    const all = operations.map(({ calledMs, returnedMs }) => (returnedMs ?? calledMs) - calledMs).sort((a, b) => a - b)
    const [median = 0, longest = 0] = [all[all.length >> 1], all.at(-1)]
    const at = x(startMs + (second + 0.5) * bucketMs)
    const title = `${all.length} succeeded: median ${median.toFixed(1)} ms, longest ${longest.toFixed(1)} ms`
    return html`<g><title>${title}</title><path class="range" d="M${at} ${y(median)}V${y(longest)}"/><circle cx="${at}" cy="${y(median)}" r="2"/></g>`
  })
  return {
    title: 'Latency of the successful operations in each second: median and longest',
    height: latencyHeight,
    shapes: [...scale, ...ranges],
  }
}

function failures(history: History, { x }: Axis, nodes: readonly string[]): Panel {
  const bars = history.operations
    .filter((operation) => !hasSucceeded(operation))
    .map(({ kind, node, outcome, error, calledMs, returnedMs }) => {
      const style = outcome === 'refused' || kind === 'read' ? 'refused' : 'unknown'
      return bar(
        x(calledMs),
        x(returnedMs ?? calledMs),
        nodes.indexOf(node),
        style,
        `${kind}: ${error ?? 'its process ended'}`,
      )
    })
  const labels = nodes.map((node, row) => label(node, row * rowHeight + 12))
  const title = 'Failed operations: orange had no effect, red may have had one'
  return { title, height: nodes.length * rowHeight, shapes: [...labels, ...bars] }
}
