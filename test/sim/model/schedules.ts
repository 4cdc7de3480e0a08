// The expected due times, from a calendar of its own. Each entry of a schedule must carry exactly the next one.

import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Now } from '../../../src/server/store/entry-context.ts'
import type { Due } from '../../../src/server/store/schedules.ts'
import type { Findings } from './findings.ts'
import { type Counting, jsonBytes } from './texts.ts'

type Definition = Extract<TableCommand, { readonly op: 'schedule' }>

interface Schedule extends Definition {
  nextMs: number
  /** The due time that ran last, under any timing. 0 if none did. */
  ranMs: number
  isPaused: boolean
}

const maxLateMs = 60_000

export class ModelSchedules {
  readonly all = new Map<string, Schedule>()
  readonly #findings: Findings
  readonly #now: Now
  readonly #rules: Counting

  constructor(findings: Findings, now: Now, rules: Counting) {
    this.#rules = rules
    this.#findings = findings
    this.#now = now
  }

  get sizeBytes(): number {
    return [...this.all.values()].reduce((sum, schedule) => sum + this.#bytesOf(schedule), 0)
  }

  growthOf(definition: Definition): number {
    return this.#bytesOf(definition) - this.#bytesOf(this.all.get(definition.name))
  }

  /** Returns whether the schedule existed. */
  define(definition: Definition): boolean {
    const { name, timing } = definition
    const { timestampMs } = this.#now
    const old = this.all.get(name)
    const periodMs = periodOf(definition)
    const fromMs = timing.kind === 'cron' ? timestampMs - (timestampMs % periodMs) : timestampMs
    const firstMs = timing.kind === 'at' ? timing.atMs : fromMs + periodMs
    const isSame = old !== undefined && JSON.stringify(old.timing) === JSON.stringify(timing)
    const ranMs = old?.ranMs ?? 0
    const isPast = this.#rules.isFair && timing.kind === 'at' && firstMs <= ranMs
    if (isPast && !isSame) this.#findings.reached('one-time schedule set to a time that has run')
    const nextMs = isPast ? Number.POSITIVE_INFINITY : firstMs
    this.all.set(name, { ...definition, nextMs: isSame ? old.nextMs : nextMs, ranMs, isPaused: old?.isPaused ?? false })
    return old !== undefined
  }

  /** Returns how many schedules it has changed. */
  setPaused(name: string, isPaused: boolean): number {
    const schedule = this.all.get(name)
    if (schedule === undefined || schedule.isPaused === isPaused) return 0
    if (!isPaused && schedule.nextMs < this.#now.timestampMs) this.#findings.reached('due time waited for a resume')
    schedule.isPaused = isPaused
    return 1
  }

  /** `command` is the text of a due command, and otherwise null. */
  due(due: Due, command: string | null): Schedule | undefined {
    const { name, dueMs, throughMs } = due
    const schedule = this.all.get(name)
    if (schedule === undefined) {
      this.#findings.violated('a deleted schedule never runs', `${name} runs for ${dueMs}`)
      return undefined
    }
    if (schedule.isPaused) this.#findings.violated('a paused schedule never runs', `${name} runs for ${dueMs}`)
    const problem = this.#problemOf(schedule, due, command)
    if (problem !== null) this.#findings.violated('each due time runs once', `${JSON.stringify(due)} ${problem}`)
    if (throughMs !== dueMs) this.#findings.reached('due times missed')
    else this.#findings.reached(command === null ? 'due job' : 'due command')
    schedule.ranMs = dueMs ?? schedule.ranMs
    const periodMs = periodOf(schedule)
    schedule.nextMs += (Math.floor((throughMs - schedule.nextMs) / periodMs) + 1) * periodMs
    return schedule
  }

  #problemOf({ nextMs, missed, job, json }: Schedule, { dueMs, throughMs }: Due, command: string | null) {
    const lateMs = this.#now.timestampMs - throughMs
    if ((dueMs ?? nextMs) !== nextMs || throughMs < nextMs) return `is not the next due time, ${nextMs}`
    if (lateMs < 0) return `is ${-lateMs} ms early`
    if (dueMs !== null && command !== (job === null ? json : null)) return 'belongs to an earlier definition'
    if (throughMs === dueMs) return null
    if (lateMs <= maxLateMs) return `drops due times that are only ${lateMs} ms late`
    return (dueMs === null) === (missed === 'skip') ? null : `does not follow "${missed}"`
  }

  #bytesOf(schedule: Definition | undefined): number {
    return schedule === undefined ? 0 : 512 + jsonBytes(schedule.json, this.#rules)
  }
}

/** The cron expressions of the clients name midnight in UTC, or a step of seconds that divides a minute. */
function periodOf({ timing }: Definition): number {
  if (timing.kind === 'at') return Number.POSITIVE_INFINITY
  if (timing.kind === 'cron' && timing.cron === '0 0 * * *') return 86_400_000
  return timing.kind === 'every' ? timing.everyMs : Number.parseInt(timing.cron.slice(2), 10) * 1000
}
