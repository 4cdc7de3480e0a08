// Who asked for a command. The signature is in the same entry as its command, so no crash can separate a change from
// its record. It follows a command of one line, where all other readers ignore it:
//
//   {"op":"unschedule","name":"payroll"}
//   {"id":"9f…","action":"delete-schedule","subject":"payroll","detail":null,"by":"ana","node":"n2","state":"done"}#
//
// No other payload ends with #, because no JSON text does.

import { parseJson } from '../../json/json.ts'
import { name } from '../commands/fields.ts'
import { object, oneOf, orNull, text, type ValueOf } from '../shape.ts'

export const maxTextLength = 1024

export const actionFields = {
  /** Equal for all entries of one request. */
  id: name,
  /** Such as `cancel-jobs`. The store takes any name, so a new action needs no cluster version. */
  action: name,
  /** The queue, schedule, lock, prefix or member. */
  subject: orNull(text(0, maxTextLength)),
  detail: orNull(text(0, maxTextLength)),
  /** Name of the token. */
  by: name,
  /** The node that took the request. */
  node: name,
}

/** `state` is that of the action after this entry. `refused`: it has changed nothing. */
const Signature = object({ ...actionFields, state: oneOf('running', 'done', 'interrupted', 'refused') })
export type Signature = ValueOf<typeof Signature>

const newline = 0x0a
const mark = 0x23

export function signed(payload: Uint8Array, signature: Signature): Buffer {
  return Buffer.concat([payload, Buffer.from(`\n${JSON.stringify(signature)}#`)])
}

/** The command alone. A repeat of a request may come through another node, so only this part is compared. */
export function unsigned(payload: Uint8Array): Uint8Array {
  const end = payload[payload.length - 1] === mark ? payload.indexOf(newline) : -1
  return end === -1 ? payload : payload.subarray(0, end)
}

/** Null when the payload has no valid signature. */
export function signatureOf(payload: Uint8Array): Signature | null {
  const { length } = unsigned(payload)
  if (length === payload.length) return null
  const fields = parseJson(Buffer.from(payload.subarray(length + 1, -1)).toString())
  return Signature(fields) ? fields : null
}
