// Finds the first place at which two copies of a machine differ, for the messages of testMachine.

import { inspect, isDeepStrictEqual, types } from 'node:util'
import { unroundedJson } from '../client/exact-json.ts'
import type { Contents } from '../machine/contents.ts'
import { readContents } from '../machine/snapshots/format.ts'
import { accessorOf, shortText } from '../machine/values.ts'

export interface Difference {
  readonly path: string
  readonly a: unknown
  readonly b: unknown
}

type Answered = { readonly resultText: string }

/** Compares what a command has done on two copies: first their snapshots after it, and then its results. */
export function differenceAfter(a: Answered, afterA: Buffer, b: Answered, afterB: Buffer): Difference | null {
  const difference = differenceOf(afterA, afterB)
  if (difference !== null || a.resultText === b.resultText) return difference
  const [one, other] = [a, b]
    .map(({ resultText }) => Object(unroundedJson.parse(resultText)))
    .map(({ error, value }) => error ?? value)
  if (unroundedJson.stringify(one) !== unroundedJson.stringify(other)) return firstDifference(one, other, 'its result')
  return { path: 'the hash of its timers, their results and its jobs', a: a.resultText, b: b.resultText }
}

/** Null for equal snapshots. */
export function differenceOf(a: Buffer, b: Buffer): Difference | null {
  if (a.equals(b)) return null
  const [one, other] = [partsOf(a), partsOf(b)]
  const names = Object.keys(one) as (keyof typeof one)[]
  const name = names.find((each) => !isDeepStrictEqual(one[each], other[each])) ?? 'state'
  return firstDifference(one[name], other[name], name)
}

function partsOf(snapshot: Buffer) {
  const { state, timers, outboxes, draws, names } = readContents(snapshot) as Contents
  return {
    state,
    timers: new Map([...timers].map(({ name, dueMs, command, args }) => [name, { dueMs, command, args }])),
    jobs: new Map([...outboxes].map(([queue, { jobs }]) => [queue, jobs.map(({ text }) => unroundedJson.parse(text))])),
    'the number of calls of random()': draws,
    'the list of commands': [...names],
  }
}

/** For values that differ. If only their order differs, the path ends at the value that holds them. */
export function firstDifference(a: unknown, b: unknown, path: string): Difference {
  if (types.isMap(a) && types.isMap(b)) {
    for (const key of [...a.keys(), ...b.keys()]) {
      if (isDeepStrictEqual(a.get(key), b.get(key))) continue
      return firstDifference(a.get(key), b.get(key), `${path}.get(${shortText(key)})`)
    }
  } else if (hasFields(a) && hasFields(b)) {
    for (const key of [...Object.keys(a), ...Object.keys(b)]) {
      if (isDeepStrictEqual(a[key], b[key])) continue
      return firstDifference(a[key], b[key], path + accessorOf(Array.isArray(a) ? Number(key) : key))
    }
  }
  return { path, a, b }
}

function hasFields(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null
}

export function shown(value: unknown): string {
  return inspect(value, { maxStringLength: 200, maxArrayLength: 10, depth: 3, breakLength: Number.POSITIVE_INFINITY })
}
