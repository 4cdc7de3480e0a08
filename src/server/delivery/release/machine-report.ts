// Validates `machine.report` in the application's position. The result is bounded, because it goes to every member.
// Long texts and lists are cut. Unknown fields are dropped, because a later library may add some.

import type { MachineUsage } from '../../../common/machine-limits.ts'
import {
  type FailedCommand,
  type Failures,
  type MachineReport,
  reportLimits,
  type StuckOutbox,
} from '../../../common/machine-report.ts'

export class WrongField extends Error {
  readonly path: string
  readonly wanted: string

  constructor(path: string, wanted: string) {
    super(`${path} is not ${wanted}`)
    this.path = path
    this.wanted = wanted
  }
}

type Read<Value> = (value: unknown, path: string) => Value

/** The largest number in a message between members. */
const maxWhole = 2 ** 48 - 1

function whole(value: unknown, path: string): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= maxWhole) return value
  throw new WrongField(path, `a whole number from 0 to ${maxWhole}`)
}

function text(maxLength: number): Read<string> {
  return (value, path) => {
    if (typeof value !== 'string') throw new WrongField(path, 'a string')
    return value.slice(0, maxLength)
  }
}

function lastOf<Item>(count: number, read: Read<Item>): Read<readonly Item[]> {
  return (value, path) => {
    if (!Array.isArray(value)) throw new WrongField(path, 'an array')
    return value.slice(-count).map((item) => read(item, `${path}[]`))
  }
}

function optional<Value>(read: Read<Value>): Read<Value | undefined> {
  return (value, path) => (value === undefined || value === null ? undefined : read(value, path))
}

function object<Value>(fields: { readonly [Name in keyof Required<Value>]: Read<Value[Name]> }): Read<Value> {
  return (value, path) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) throw new WrongField(path, 'an object')
    const entries = Object.entries<Read<unknown>>(fields).map(([name, read]) => [
      name,
      read(Reflect.get(value, name), `${path}.${name}`),
    ])
    return Object.fromEntries(entries.filter(([, field]) => field !== undefined))
  }
}

const name = text(reportLimits.nameLength)
const message = text(reportLimits.messageLength)
const failedCommand = object<FailedCommand>({ index: whole, command: name, message })
const stuckOutbox = object<StuckOutbox>({ queue: name, jobs: whole, message: text(reportLimits.adviceLength) })
const rehearsal = object<{ error: string | null }>({ error: (value, path) => optional(message)(value, path) ?? null })

/** Throws WrongField. */
export const readReport = object<MachineReport>({
  rehearsal: optional(rehearsal),
  stateVersion: optional(whole),
  upgradedAt: optional(whole),
  failedCommands: optional(lastOf(reportLimits.failedCommands, failedCommand)),
  failedTimers: optional(object<Failures>({ count: whole, last: failedCommand })),
  stuckOutboxes: optional(lastOf(reportLimits.stuckOutboxes, stuckOutbox)),
  usage: optional(
    object<MachineUsage>({ queues: whole, outboxJobs: whole, outboxBytes: whole, stateBytes: whole, entries: whole }),
  ),
})
