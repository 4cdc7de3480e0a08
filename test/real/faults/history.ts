// Everything that a run records. All processes append to one file, with the machine's monotonic clock. A call is
// written before it is sent, so a killed process leaves an operation with an unknown outcome.

import { fstatSync, openSync, readSync, writeSync } from 'node:fs'
import { machineMs } from '../../tools/cluster/scenarios/actor-messages.ts'
import type { Receiver } from './programs/settings.ts'

/** A key at its `modifiedIndex`. Version 0: the key does not exist. */
export interface Version {
  readonly key: string
  readonly version: number
}

export interface Calls {
  /** Reads all keys at one index. */
  readonly read: {
    readonly input: { readonly keys: readonly string[] }
    readonly output: { readonly seen: readonly (Version & { readonly value: string | null })[] }
  }
  readonly write: Write
  readonly transaction: Write
  /**
   * Calls with the same `command` have the same idempotency key. `count` is the result of the application. `request`
   * names the request that has answered a call with its own key or trace.
   */
  readonly command: {
    readonly input: { readonly command: string }
    readonly output: { readonly index: number; readonly count: number | null; readonly request?: string | undefined }
  }
  readonly barrier: {
    readonly input: null
    readonly output: { readonly index: number; readonly request?: string | undefined }
  }
  /** The data of the job is the id of the operation. */
  readonly job: { readonly input: { readonly group: string | null }; readonly output: null }
  /** A write on the condition that this token holds the lock. */
  readonly fence: {
    readonly input: { readonly lock: string; readonly token: number }
    readonly output: { readonly index: number; readonly succeeded: boolean }
  }
  readonly schedule: { readonly input: null; readonly output: null }
  /** Adds a workflow. */
  readonly order: { readonly input: { readonly order: string }; readonly output: null }
  /** The value of the message is the id of the operation. */
  readonly message: { readonly input: { readonly order: string }; readonly output: { readonly status: string } }
  /** The bank numbers the transfers that it accepts. Null: the wallet has too little, or the command has thrown. */
  readonly transfer: {
    readonly input: Transfer
    readonly output: { readonly number: number | null; readonly fee: number }
  }
  /** Reads the whole bank. */
  readonly audit: {
    readonly input: null
    readonly output: {
      readonly balances: readonly number[]
      readonly heldCents: number
      readonly transfers: number
      readonly fee: number
      readonly version: number
    }
  }
}

export interface Transfer {
  readonly from: number
  readonly to: number
  readonly cents: number
  readonly holdMs: number
}

/** The job that the bank adds when it pays the transfer with this id. */
export interface Notice {
  readonly id: string
  readonly fee: number
  readonly lateMs: number
}

/** What the last run of a workflow got from its step, its message and its children. */
export interface OrderEnd {
  readonly ticket: string
  readonly payment: string | null
  readonly parts: readonly unknown[]
}

/** A command as a receiver gets it. `dueMs` is set for the command of a schedule. */
export interface Delivered {
  readonly index: number
  readonly command: string
  readonly dueMs: number | null
  readonly timestampMs: number
  readonly version: number
}

/** Sets keys to the id of the operation. `failed` is the version that did not meet its condition. */
interface Write {
  readonly input: { readonly if: readonly Version[]; readonly set: readonly string[] }
  readonly output: { readonly index: number; readonly failed: Version | null }
}

export type Kind = keyof Calls

export type Operation<K extends Kind = Kind> = {
  [Each in K]: {
    readonly id: string
    readonly kind: Each
    readonly node: string
    readonly input: Calls[Each]['input']
    readonly timeoutMs: number
    readonly calledMs: number
    /** Null when the process ended first. */
    readonly returnedMs: number | null
    /** Code of the error. A committed command has one if its result did not arrive. */
    readonly error: string | null
  } & (
    | { readonly outcome: 'ok'; readonly output: Calls[Each]['output'] }
    /** `refused`: it certainly had no effect. `unknown`: it may take effect at any later time. */
    | { readonly outcome: 'refused' | 'unknown' }
  )
}[K]

interface Events {
  /** `count` is the number of commands in the state afterwards. `isWrong`: the state has a flaw, on purpose. */
  readonly applied: Delivered & { readonly count: number; readonly isWrong: boolean }
  /** A listener has taken a command. */
  readonly heard: Delivered & { readonly after: number; readonly missed: boolean }
  /** A state machine began at this position. Its count shows with the next command. */
  readonly restored: { readonly index: number }
  /** The application began with this state, from its disk or from a snapshot. */
  readonly loaded: { readonly index: number; readonly count: number }
  readonly held: { readonly lock: string; readonly token: number; readonly pid: number }
  readonly 'let-go': { readonly lock: string; readonly token: number; readonly pid: number }
  readonly attempt: { readonly job: string; readonly data: string; readonly token: number; readonly attempt: number }
  /** A key that the finish of a job has set, as it is at the end of the run. */
  readonly receipt: {
    readonly job: string
    readonly data: string
    readonly token: number
    readonly createdIndex: number
    readonly modifiedIndex: number
  }
  /** See checkers/effects.ts. */
  readonly effect: { readonly name: string; readonly value: unknown; readonly isRewritten: boolean }
  /** Time 0 of the report. */
  readonly began: { readonly receiver: Receiver }
  /** The cluster is founded, and faults may begin. */
  readonly started: object
  readonly joined: object
  readonly removing: object
  /** The names of the problems in an answer of a node. */
  readonly status: { readonly askedMs: number; readonly problems: readonly string[] }
  /** The repair that began at this index is done. */
  readonly repaired: { readonly index: number }
  /** The operator has retried the failed jobs whose ids are `batch`, a dash and a number below `count`. */
  readonly retried: { readonly batch: string; readonly count: number }
  /** A worker or a state machine makes no more calls. */
  readonly quiet: object
  readonly signal: { readonly pid: number; readonly signal: NodeJS.Signals }
  readonly crash: { readonly what: string }
  readonly fault: { readonly number: number; readonly name: string; readonly group: string; readonly what: string }
  readonly healed: { readonly number: number }
  readonly leads: { readonly term: number }
  /** A digest for each kind of line in the store of a snapshot. */
  readonly store: { readonly index: number; readonly digests: Readonly<Record<string, string>> }
  /** A node has found the stores equal at this index. */
  readonly compared: { readonly index: number }
  /** The digests of the applications were equal at this index, and a majority has shared results of each of them. */
  readonly agreed: { readonly index: number }
  /** A node has reported that stores or applications differ, or that it cannot compare them. */
  readonly differs: { readonly what: string }
  /** The last fault has ended. */
  readonly calm: { readonly members: readonly string[] }
  readonly ready: object
  /** The run waited in vain. */
  readonly stuck: { readonly what: string }
  /** No job is left, and all members have applied everything. */
  readonly settled: { readonly members: readonly string[] }
}

export type EventType = keyof Events
export type Event<T extends EventType = EventType> = {
  [Each in T]: { readonly type: Each; readonly node: string; readonly atMs: number } & Events[Each]
}[T]

export interface History {
  /** In the order of their calls. */
  readonly operations: readonly Operation[]
  readonly events: readonly Event[]
}

export function eventsOf<T extends EventType>({ events }: History, ...types: readonly T[]): Event<T>[] {
  return events.filter(({ type }) => types.includes(type as T)) as Event<T>[]
}

export function operationsOf<K extends Kind>({ operations }: History, ...kinds: readonly K[]): Operation<K>[] {
  return operations.filter(({ kind }) => kinds.includes(kind as K)) as Operation<K>[]
}

export function receiverOf(history: History): Receiver | undefined {
  return eventsOf(history, 'began')[0]?.receiver
}

export class HistoryFile {
  readonly path: string
  readonly #descriptor: number
  readonly #operations = new Map<string, Operation>()
  readonly #events: Event[] = []
  #readBytes = 0

  constructor(path: string) {
    this.path = path
    this.#descriptor = openSync(path, 'a+')
  }

  record<T extends EventType>(type: T, node: string, fields: Events[T]): void {
    this.#append({ type, node, atMs: machineMs(), ...fields })
  }

  called(call: Pick<Operation, 'id' | 'node' | 'kind' | 'input' | 'timeoutMs'>): void {
    this.#append({ ...call, calledMs: machineMs(), returnedMs: null, error: null, outcome: 'unknown' })
  }

  returned(id: string, outcome: Operation['outcome'], output: unknown, error: string | null): void {
    this.#append({ id, returnedMs: machineMs(), outcome, output, error })
  }

  read(): History {
    const bytes = Buffer.alloc(fstatSync(this.#descriptor).size - this.#readBytes)
    readSync(this.#descriptor, bytes, 0, bytes.length, this.#readBytes)
    const whole = bytes.subarray(0, bytes.lastIndexOf('\n') + 1)
    this.#readBytes += whole.length
    for (const line of whole.toString().split('\n').slice(0, -1)) {
      // A process that is killed in a write may leave the beginning of its line before the next one.
      const record = JSON.parse(line.slice(line.lastIndexOf('\t')))
      if ('type' in record) this.#events.push(record)
      else this.#operations.set(record.id, { ...this.#operations.get(record.id), ...record })
    }
    return {
      operations: [...this.#operations.values()].sort((a, b) => a.calledMs - b.calledMs),
      events: this.#events.toSorted((a, b) => a.atMs - b.atMs),
    }
  }

  #append(record: object): void {
    writeSync(this.#descriptor, `\t${JSON.stringify(record)}\n`)
  }
}
