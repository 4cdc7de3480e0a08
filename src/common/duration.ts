// Durations as texts. The node, the client and the command line take the same ones.

import { plural } from './words.ts'

/** The largest unit comes first. */
export const unitsMs = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 } as const

const part = /(\d+(?:\.\d+)?) ?(ms|s|m|h|d)/g
/** The search for parts would take long in a large text of digits. */
const maxLength = 50

/** Takes `90s`, `1.5m`, `1m30s` and `0`. NaN when the text is not a duration. */
export function readDurationMs(text: string): number {
  if (text === '0') return 0
  if (text.length > maxLength) return Number.NaN
  let sumMs = 0
  const rest = text.replace(part, (_, count, unit: keyof typeof unitsMs) => {
    sumMs += Number(count) * unitsMs[unit]
    return ''
  })
  return rest !== text && rest.trim() === '' ? sumMs : Number.NaN
}

/** Such as `90s`, in the largest unit that divides it. `readDurationMs` reads the same duration from it. */
export function exactDuration(ms: number): string {
  const [unit, unitMs] = Object.entries(unitsMs).find(([, each]) => ms > 0 && ms % each === 0) ?? ['s', unitsMs.s]
  return `${ms / unitMs}${unit}`
}

/** Such as `2h 5m`, for tables and screens. It is rounded down to two units, of which the smallest is the second. */
export function shortDuration(ms: number): string {
  const seconds = Math.max(Math.floor(ms / 1000), 0)
  const both = (large: string, small: number, unit: string) => (small === 0 ? large : `${large} ${small}${unit}`)
  if (seconds < 60) return `${seconds}s`
  if (seconds < 3600) return both(`${Math.floor(seconds / 60)}m`, seconds % 60, 's')
  if (seconds < 86_400) return both(`${Math.floor(seconds / 3600)}h`, Math.floor(seconds / 60) % 60, 'm')
  return both(`${Math.floor(seconds / 86_400)}d`, Math.floor(seconds / 3600) % 24, 'h')
}

/** Like `shortDuration`, with fractions of a second where they matter: `0.4ms`, `250ms`, `2.5s`. */
export function measuredDuration(ms: number): string {
  if (ms < 1000) return `${ms < 10 ? Math.round(Math.max(ms, 0) * 10) / 10 : Math.round(ms)}ms`
  return ms < 10_000 ? `${Math.round(ms / 100) / 10}s` : shortDuration(ms)
}

/** Such as `2 days`, for sentences. By default it is rounded down. */
export function durationInWords(ms: number, round = Math.floor): string {
  const units = Object.entries({ day: unitsMs.d, hour: unitsMs.h, minute: unitsMs.m })
  const [unit, unitMs] = units.find(([, each]) => ms >= 2 * each || ms === each) ?? ['second', unitsMs.s]
  return plural(Math.max(round(ms / unitMs), 0), unit)
}
