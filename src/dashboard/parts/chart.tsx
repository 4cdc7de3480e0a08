// Charts over time: a large one with axes and values under the pointer, and a small one for a row of a table.

import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { largestOf } from '../../common/lists.ts'
import { clock, count, sum } from '../words.ts'

type Values = readonly (number | null)[]

export interface Line {
  readonly name: string
  /** The name of a colour in style/base.css. */
  readonly tone: string
  readonly values: Values
  /** Text that the legend shows beside the line's name while the pointer is not over the chart. */
  readonly summary: string
}

interface ChartProps {
  readonly title: string
  readonly fromMs: number
  readonly stepMs: number
  readonly lines: readonly Line[]
  readonly format: (value: number) => string
  readonly hasBars?: boolean
}

const height = 150
const darkness = matchMedia('(prefers-color-scheme: dark)')

/**
 * Returns how many leading time steps a chart leaves out, because the node had not begun to count. At least 15 steps
 * stay, so that no bar is very wide.
 */
export function unknownSteps(done: Values = []): number {
  return Math.max(
    Math.min(
      done.findIndex((value) => value !== null),
      done.length - 15,
    ),
    0,
  )
}

export function Chart(props: ChartProps) {
  const { title, fromMs, stepMs, lines, format } = props
  const box = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot>(null)
  const [pointed, setPointed] = useState<number | null>(null)
  useLayoutEffect(() => {
    const element = box.current as HTMLDivElement
    const chart = new uPlot(optionsOf(props, element.clientWidth, setPointed), [[], ...lines.map(() => [])], element)
    plot.current = chart
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height }))
    observer.observe(element)
    const repaint = () => chart.redraw()
    darkness.addEventListener('change', repaint)
    return () => {
      darkness.removeEventListener('change', repaint)
      observer.disconnect()
      chart.destroy()
    }
  }, [])
  useEffect(() => {
    const times = (lines[0]?.values ?? []).map((_, at) => (fromMs + at * stepMs) / 1000)
    plot.current?.setData([times, ...lines.map(({ values }) => [...values])])
  }, [JSON.stringify([fromMs, stepMs, lines])])
  const textOf = ({ values, summary }: Line) => {
    const value = pointed === null ? undefined : values[pointed]
    return value === undefined ? summary : value === null ? '–' : format(value)
  }
  return (
    <figure class="chart">
      <figcaption>
        <strong>{title}</strong>
        {pointed !== null && <span>{clock(fromMs + pointed * stepMs)}</span>}
        {lines.map((line) => (
          <span key={line.name} class={`dot ${line.tone}`}>
            {line.name} <b>{textOf(line)}</b>
          </span>
        ))}
      </figcaption>
      <div ref={box} class="plot" aria-hidden="true" />
    </figure>
  )
}

function optionsOf(
  { lines, format, hasBars }: ChartProps,
  width: number,
  point: (at: number | null) => void,
): uPlot.Options {
  const colour =
    (name: string, opacity = '') =>
    () =>
      getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim() + opacity
  const axis = { stroke: colour('muted'), font: '11px system-ui, sans-serif', ticks: { show: false } }
  const bars = uPlot.paths.bars?.({ size: [0.7, 18], radius: 0.2 })
  return {
    width,
    height,
    padding: [14, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { show: false } },
    scales: {
      // Half a step on each side keeps the first and the last bar whole.
      x: { range: ({ data: [times] }, least, most) => [least - halfStepOf(times), most + halfStepOf(times)] },
      y: { range: (_chart, _least, most) => [0, Math.max((most ?? 0) * 1.1, 4)] },
    },
    hooks: { setCursor: [({ cursor }) => point(cursor.idx ?? null)] },
    axes: [
      {
        ...axis,
        size: 26,
        space: 70,
        incrs: [60, 300, 600, 900, 1800, 3600, 10_800, 21_600, 43_200],
        grid: { show: false },
        values: (_chart, times) => times.map((time) => clock(time * 1000)),
      },
      {
        ...axis,
        size: 54,
        space: 34,
        grid: { stroke: colour('line'), width: 1 },
        values: (_chart, values) => values.map(format),
      },
    ],
    series: [
      {},
      ...lines.map(({ tone }): uPlot.Series => {
        if (hasBars && bars) return { paths: bars, fill: colour(tone), width: 0, points: { show: false } }
        // A value between two gaps has no line, so it is drawn as a point.
        const lone = ({ data }: uPlot, series: number) => {
          const values = data[series] as Values
          return values.flatMap((value, at) =>
            value !== null && (values[at - 1] ?? values[at + 1] ?? null) === null ? [at] : [],
          )
        }
        return {
          stroke: colour(tone),
          fill: colour(tone, '22'),
          width: 1.5,
          points: { show: false, size: 5, fill: colour(tone), filter: lone },
        }
      }),
    ],
  }
}

function halfStepOf(times: ArrayLike<number>): number {
  return times.length < 2 ? 1 : ((times[1] as number) - (times[0] as number)) / 2
}

/** Bars of done jobs, with the failed ones on top. */
export function SmallChart({ done, failed }: { readonly done: Values; readonly failed: Values }) {
  const most = largestOf(
    done.map((value, at) => sum([value, failed[at]])),
    1,
  )
  const heightOf = (value: number | null | undefined) => (value ? Math.max((value / most) * 22, 1.5) : 0)
  const width = 150 / Math.max(done.length, 1)
  const bars = (values: Values, below: Values) =>
    values
      .map((value, at) => (value ? `M${(at + 0.5) * width} ${24 - heightOf(below[at])}v${-heightOf(value)}` : ''))
      .join('')
  return (
    <svg class="small-chart" viewBox="0 0 150 25" role="img">
      <title>{`${count(sum(done))} done, ${count(sum(failed))} failed`}</title>
      <path class="ground" d="M0 24.5h150" />
      <path class="done" stroke-width={width * 0.7} d={bars(done, [])} />
      <path class="failed" stroke-width={width * 0.7} d={bars(failed, done)} />
    </svg>
  )
}
