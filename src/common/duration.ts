// Durations as texts. The node, the client and the command line take the same ones.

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

/** Such as `2 days`. It is rounded down, so that nothing ends earlier than it says. */
export function timeLeftText(ms: number): string {
  const units = { day: unitsMs.d, hour: unitsMs.h, minute: unitsMs.m }
  const [unit, unitMs] = Object.entries(units).find(([, unitMs]) => ms >= 2 * unitMs) ?? ['second', unitsMs.s]
  const count = Math.max(Math.floor(ms / unitMs), 0)
  return `${count} ${unit}${count === 1 ? '' : 's'}`
}
