// Bodies that are one JSON value of the user: a command, the value of a key, or the data of a job.

import { isUtf8 } from 'node:buffer'
import type { FastifyRequest } from 'fastify'
import { jsonProblem } from '../../json/json.ts'
import { Refusal } from '../http/problem.ts'
import { type BodyType, unsupportedType } from './body.ts'

/** Throws Refusal. `what` is the subject of its message, and `advice` its end. */
export function requireJson(text: Uint8Array, what: string): void {
  const problem = isUtf8(text) ? jsonProblem(text) : 'is not valid UTF-8, so it is not JSON'
  if (problem !== null) throw new Refusal('invalid-command', `${what} ${problem}.`)
}

/** People write `curl -d '{…}'` and mean JSON. */
export function looksLikeJson(body: Buffer, type: BodyType): boolean {
  return type === 'form' && /^\s*[[{]/.test(body.toString('utf8', 0, 100))
}

/** Returns JSON text. A body that was not sent as JSON becomes a string, so that plain curl can write one. */
export function valueJsonOf({ headers }: FastifyRequest, body: Buffer, type: BodyType): Buffer {
  if (type === 'json') {
    requireJson(body, 'The value')
    return body
  }
  if (type !== 'text' && type !== 'form' && type !== 'none')
    throw unsupportedType(headers, 'a value as application/json or text/plain, in UTF-8')
  if (type === 'none' && body.length === 0) throw new Refusal('invalid-command', 'The body is empty: send the value.')
  if (!isUtf8(body)) throw new Refusal('invalid-command', 'The value is not valid UTF-8.')
  return Buffer.from(JSON.stringify(body.toString()))
}
