// The shapes of the fields that several commands have.

import { maxHoldReasonLength, maxStepNameLength } from '../../../common/workflow.ts'
import { integer, object, optional, text } from '../shape.ts'
import { limits } from './limits.ts'

export const name = text(1, limits.nameLength)
/** The name of a wait or a message. */
export const stepName = text(1, maxStepNameLength)
export const priority = integer(-limits.count, limits.count)
export const errorText = text(0, limits.errorLength)
export const holdReason = text(0, maxHoldReasonLength)
export const stackText = text(0, limits.stackLength)
export const failureText = text(1, limits.backupFailureLength)
export const unixMs = integer(0, limits.unixMs)
export const key = text(1, 1024)
export const durationMs = integer(0, limits.durationMs)

export const maxPlainNameLength = 100

/** The name of a queue or a schedule. It needs no escape in a URL, a metric or the key of an entry. */
export function isPlainName(value: unknown): value is string {
  return typeof value === 'string' && value.length <= maxPlainNameLength && /^\w[\w.:-]*$/.test(value)
}

export const failureTarget = object({ queue: isPlainName, name: optional(name) })

/** A snapshot and a stream of events hold each text on one line. Its syntax is checked where it enters the cluster. */
export function jsonText(value: unknown): value is string {
  return (
    typeof value === 'string' && value !== '' && !value.includes('\n') && !value.includes('\r') && value.isWellFormed()
  )
}
