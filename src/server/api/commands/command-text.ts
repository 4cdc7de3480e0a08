// A command with its JSON in a string, so that the reader's parser cannot change its order, numbers or white space.

import type { LoggedCommand } from '../../node/contract.ts'
import { isoTime } from '../http/answer.ts'
import type { LoggedCommandResponse } from './schemas.ts'

export function withText(command: LoggedCommand): LoggedCommandResponse {
  const { index, term, timestampMs, kind, payload, key, traceparent, schedule, skipped } = command
  const content = Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength)
  return {
    index,
    term,
    timestamp: isoTime(timestampMs),
    ...(key !== null && { key }),
    ...(traceparent !== null && { traceparent }),
    ...(schedule && { schedule: { name: schedule.name, due: isoTime(schedule.dueMs) } }),
    ...(kind === 'json' ? { text: content.toString() } : { bytes: content.toString('base64') }),
    ...(skipped && { skipped }),
  }
}
