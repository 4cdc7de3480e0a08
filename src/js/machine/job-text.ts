// Turns a call of addJob into the change of a transaction. It refuses all that the sidecar would refuse, because such a
// job would stay at the head of its outbox, and block the jobs after it.

import { types } from 'node:util'
import type { FailureTarget } from '../../common/failure-target.ts'
import {
  byPublicName,
  type JobOption,
  type JobSettingName,
  jobSettingRows,
  type KindOf,
} from '../../common/job-options.ts'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { type Duration, millisecondsOf } from '../client/changes.ts'
import { unroundedJson } from '../client/exact-json.ts'
import type { MachineJobOptions } from './types.ts'
import { refuseNonJson, shortText } from './values.ts'

export const maxJobBytes = 256 * 1024
const maxCount = 10_000_000
const maxDurationMs = 10 * 366 * 24 * 60 * 60 * 1000
const lastTimeMs = Date.UTC(10_000, 0) - 1

type Check = (option: string, value: unknown, nowMs: number) => unknown

const checkOfKind: Readonly<Record<KindOf<JobSettingName>, (row: JobOption) => Check>> = {
  count: (row) => (option, value) => integerOf(option, value, row.least ?? 1),
  duration: (row) => (option, value) => `${durationOf(option, value, row.least ?? 0)}ms`,
  target: () => targetOf,
}

const checks: Readonly<Record<keyof MachineJobOptions, Check>> = {
  id: nameOf,
  name: nameOf,
  group: nameOf,
  unique: nameOf,
  priority: (option, value) => integerOf(option, value, -maxCount),
  // The delay counts from the command, and not from the moment at which the job is moved.
  delay: (option, value, nowMs) => timeOf(option, new Date(nowMs + durationOf(option, value, 0))),
  at: timeOf,
  ...byPublicName(jobSettingRows, (row) => checkOfKind[row.kind](row)),
}

/** Throws TypeError or RangeError. */
export function jobTextOf(queue: unknown, data: unknown, given: MachineJobOptions | undefined, nowMs: number): string {
  const addJob = queueOf('queue', queue)
  refuseNonJson(data, 'add the job', 'data')
  const options = refuseUnknown('addJob', given, checks)
  if (options.delay !== undefined && options.at !== undefined)
    throw new TypeError('Cannot add the job with both `delay` and `at`: give one of them.')
  const change: Record<string, unknown> = { addJob, data: data ?? null }
  for (const [option, value] of Object.entries(options)) {
    if (value === undefined) continue
    change[option === 'delay' ? 'at' : option] = checks[option as keyof MachineJobOptions](option, value, nowMs)
  }
  const text = unroundedJson.stringify(change) as string
  const sizeBytes = Buffer.byteLength(text)
  if (sizeBytes <= maxJobBytes) return text
  throw new RangeError(
    `Cannot add a job of ${sizeBytes} bytes: the limit is 256 KiB. Give it an id instead of the data.`,
  )
}

function queueOf(option: string, value: unknown): string {
  if (typeof value === 'string' && /^\w[\w.:-]{0,99}$/.test(value) && value !== 'finish') return value
  throw wrong(option, value, 'give 1 to 100 ASCII letters, digits and _ . : -, other than "finish"')
}

function targetOf(option: string, value: unknown): FailureTarget {
  const { queue, name, ...others } = Object(value)
  if (queue === undefined || Object.keys(others).length > 0)
    throw wrong(option, value, 'give { queue } or { queue, name }')
  return { queue: queueOf(`${option}.queue`, queue), name: name === undefined ? name : nameOf(`${option}.name`, name) }
}

function nameOf(option: string, value: unknown): string {
  const text = Number.isFinite(value) ? String(value) : value
  if (typeof text !== 'string' || text.length === 0 || text.length > 200 || /\p{Surrogate}/u.test(text))
    throw wrong(option, value, 'give 1 to 200 complete characters')
  if (/^\uFEFF|\r\n?$/.test(text)) throw wrong(option, value, 'remove the line end or the byte order mark from it')
  if (option === 'id' && (text === '.' || text === '..')) throw wrong(option, value, 'choose another id')
  return text
}

function integerOf(option: string, value: unknown, least: number): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= least && value <= maxCount) return value
  throw wrong(option, value, `give a whole number from ${least} to ${maxCount}`)
}

function durationOf(option: string, value: unknown, leastMs: number): number {
  const durationMs = Math.ceil(millisecondsOf(`set the job's ${option}`, value as Duration))
  if (durationMs >= leastMs && durationMs <= maxDurationMs) return durationMs
  throw wrong(option, value, `give ${leastMs} ms to 10 years`)
}

function timeOf(option: string, value: unknown): string {
  if (types.isDate(value) && value.getTime() > 0 && value.getTime() <= lastTimeMs) return value.toISOString()
  throw wrong(option, value, 'give a Date after 1970')
}

function wrong(option: string, value: unknown, remedy: string): TypeError {
  return new TypeError(`Cannot add the job with \`${option}: ${shortText(value)}\`: ${remedy}.`)
}
