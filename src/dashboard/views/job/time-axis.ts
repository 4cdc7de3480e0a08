// A time axis on which a step of 200 ms stays readable beside a wait of three days.
//
// The axis is cut wherever something starts or ends. A short stretch between two cuts is drawn to scale, so steps can
// be compared. A long stretch is shortened, and grows only with the logarithm of its length. The order of all times is
// kept, so bars overlap exactly if their times do.

/** A stretch is long if it exceeds this many usual steps, and also `minLongMs`. */
const stepsPerLongStretch = 4
const minLongMs = 1000

/** `from` and `to` are places: 0 is the beginning of the axis, and 1 is its end. */
interface Stretch {
  readonly from: number
  readonly to: number
  readonly lengthMs: number
}

export interface TimeAxis {
  readonly fromMs: number
  readonly toMs: number
  readonly shortened: readonly Stretch[]
  /** Any other time than those of the axis gets the place of the next one. */
  readonly placeOf: (timeMs: number) => number
}

export function timeAxis(timesMs: readonly number[], stepLengthsMs: readonly number[]): TimeAxis {
  const cuts = [...new Set(timesMs)].sort((a, b) => a - b)
  const usualMs = stepLengthsMs.toSorted((a, b) => a - b)[stepLengthsMs.length >> 1] ?? 0
  const longMs = Math.max(usualMs * stepsPerLongStretch, minLongMs)
  const offsets = new Map<number, number>()
  const long: (readonly [fromMs: number, toMs: number])[] = []
  let width = 0
  for (const [at, timeMs] of cuts.entries()) {
    const lengthMs = timeMs - (cuts[at - 1] ?? timeMs)
    if (lengthMs > longMs) long.push([timeMs - lengthMs, timeMs])
    width += lengthMs > longMs ? longMs * (1 + Math.log10(lengthMs / longMs) / 5) : lengthMs
    offsets.set(timeMs, width)
  }
  const placeOf = (timeMs: number) => (offsets.get(cuts.find((cut) => cut >= timeMs) ?? 0) ?? width) / (width || 1)
  const shortened = long.map(([from, to]) => ({ from: placeOf(from), to: placeOf(to), lengthMs: to - from }))
  return { fromMs: cuts[0] ?? 0, toMs: cuts.at(-1) ?? 0, shortened, placeOf }
}
