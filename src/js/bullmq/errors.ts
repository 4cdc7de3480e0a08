// The errors that programs know from BullMQ on Redis. They match the texts and the codes, so both are the same here.

import { ConnectionClosedError, UnrecoverableError } from 'bullmq'
import { failedWith } from '../client/error.ts'

/** In each of these, `command` is the name of the script that would have refused. */
export const refusals = {
  missingJob: (id: string, command: string) => coded(-1, `Missing key for job ${id}. ${command}`),
  missingLock: (id: string, command: string) => coded(-2, `Missing lock for job ${id}. ${command}`),
  notInState: (id: string, command: string, state: string) =>
    coded(-3, `Job ${id} is not in the ${state} state. ${command}`),
  pendingChildren: (id: string, command: string) => coded(-4, `Job ${id} has pending dependencies. ${command}`),
  missingParent: (key: string, command: string) => coded(-5, `Missing key for parent job ${key}. ${command}`),
  otherLock: (id: string, command: string) => coded(-6, `Lock mismatch for job ${id}. Cmd ${command} from active`),
  otherParent: (key: string, command: string) => coded(-7, `The parent job ${key} cannot be replaced. ${command}`),
  ofScheduler: (id: string, command: string) =>
    coded(-8, `Job ${id} belongs to a job scheduler and cannot be removed directly. ${command}`),
  failedChildren: (id: string, command: string) =>
    coded(-9, `Cannot complete job ${id} because it has at least one failed child. ${command}`, UnrecoverableError),
  schedulerIdInUse: (command: string) =>
    coded(-10, `Cannot create job scheduler iteration - job ID already exists. ${command}`),
  schedulerTimesInUse: (command: string) =>
    coded(-11, `Cannot create job scheduler iteration - current and next time slots already have jobs. ${command}`),
}

function coded(code: number, message: string, Kind: new (message: string) => Error = Error): Error {
  return Object.assign(new Kind(message), { code })
}

export function unsupported(what: string, remedy: string): Error {
  return new Error(`Cannot use ${what} with raft-sidecar: ${remedy}.`)
}

/** A later BullMQ may bring an option that the backend must interpret, so it cannot be ignored. */
export function refuseUnknownFields(option: string, value: unknown, known: readonly string[]): void {
  if (typeof value !== 'object' || value === null) return
  for (const [field, given] of Object.entries(value)) {
    if (given !== undefined && given !== null && !known.includes(field))
      throw unsupported(`the option ${option}.${field}`, 'remove it, or upgrade raft-sidecar')
  }
}

/** BullMQ takes only this class as the end of a connection. Any other error would fail a job. */
export function forBullmq(error: unknown): unknown {
  return failedWith(error, 'client-closed') ? new ConnectionClosedError(undefined, error as Error) : error
}
