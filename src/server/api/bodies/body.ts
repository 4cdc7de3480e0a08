// Reads the body of a request, byte for byte and bounded. It reads the stream directly, because Fastify's body parsing
// is slower.

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { Static, TObject } from 'typebox'
import { free } from '../../base/free.ts'
import { validatorOf } from '../../base/schema.ts'
import { jsonProblem } from '../../json/json.ts'
import { guarded } from '../http/guarded.ts'
import { Refusal } from '../http/problem.ts'
import type { ApiContext } from '../options.ts'
import type { BodyBudget, BodyLease } from './body-budget.ts'
import { hasBody } from './unread-body.ts'

/** Makes Fastify pass requests on without reading their bodies. */
export function keepBodiesUnread(app: FastifyInstance): void {
  for (const method of ['POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS']) {
    app.addHttpMethod(method, { hasBody: false, overrideExisting: true })
  }
}

/** Type of a body, from the header content-type. `form`: curl sends it by default. `none`: the header is missing. */
export type BodyType = 'json' | 'bytes' | 'lines' | 'text' | 'form' | 'other' | 'none'

/**
 * Resolves with the complete body of a write request, as soon as its last byte arrives. Rejects if the body is too
 * large, or if the node has too many pending proposals.
 */
export function readProposal(
  { raw }: FastifyRequest,
  { node, bodies, pace, maxCommandBytes }: ApiContext,
  limitBytes = maxCommandBytes,
  tooLarge = () => commandTooLarge('The command', maxCommandBytes),
): Promise<Buffer> {
  const announcedBytes = Number(raw.headers['content-length'] ?? 0)
  return new Promise((resolve, reject) => {
    // Check the limits on pending proposals again, because other requests may have reached them during the read.
    const take = (body: Buffer) => {
      const refusal = node.admit(body.length)
      if (refusal === null) resolve(body)
      else reject(refusal)
    }
    if (announcedBytes > limitBytes) throw tooLarge()
    // Starts to read the body. The rate limiter `pace` calls this synchronously if this turn of the event loop has
    // budget left. A later start is slower, because Node then buffers the body first.
    const begin = () => {
      const refusal = node.admit(announcedBytes)
      if (refusal === null) readBody(raw, limitBytes, tooLarge, bodies, take, reject)
      else reject(refusal)
    }
    const isTaken = pace.take(announcedBytes, guarded(begin, reject))
    if (!isTaken) throw new Refusal('too-many-proposals', 'Too many commands arrive at once: try again later.')
  })
}

const maxSmallBodyBytes = 4_096

/**
 * Resolves with the parameters in a small body. A missing body is an empty object. `form` is an example for the error
 * message.
 */
export async function readParameters<Schema extends TObject>(
  { raw }: FastifyRequest,
  { bodies }: ApiContext,
  schema: Schema,
  form: string,
  limitBytes = maxSmallBodyBytes,
): Promise<Static<Schema>> {
  const type = bodyTypeOf(raw.headers)
  const body = await new Promise<Buffer>((resolve, reject) =>
    readBody(raw, limitBytes, () => bodyTooLargeRefusal(limitBytes), bodies, resolve, reject),
  )
  if (body.length > 0 && type !== 'json' && type !== 'form')
    throw unsupportedType(raw.headers, 'the parameters as application/json')
  const problem = body.length === 0 ? null : jsonProblem(body)
  if (problem !== null) throw new Refusal('invalid-parameter', `The body ${problem}.`)
  const parameters: unknown = body.length === 0 ? {} : JSON.parse(body.toString())
  if (validatorOf(schema).Check(parameters)) return parameters as Static<Schema>
  throw new Refusal('invalid-parameter', `The body does not have the form ${form}.`)
}

/** Throws Refusal when the request has a body, because its client expects an effect of that body. */
export function refuseBody(headers: IncomingHttpHeaders): void {
  if (hasBody(headers)) throw new Refusal('invalid-parameter', 'This request takes no body: send it without one.')
}

/**
 * Calls `resolve` with the body, or `reject` with a Refusal. A refused body is read to its end and dropped, because the
 * client reads the answer only after it has sent everything. When the request breaks off, neither is called, because no
 * client is left to answer.
 */
function readBody(
  request: IncomingMessage,
  limitBytes: number,
  tooLarge: () => Refusal,
  bodies: BodyBudget,
  resolve: (body: Buffer) => void,
  reject: (error: unknown) => void,
): void {
  const announcedBytes = Number(request.headers['content-length'])
  const chunks: Buffer[] = []
  let sizeBytes = 0
  let lease: BodyLease | null = null
  const take = (chunk: Buffer) => {
    sizeBytes += chunk.length
    try {
      if (sizeBytes > limitBytes) throw tooLarge()
      // Most bodies are complete in their first chunk, and are used at once.
      if (sizeBytes !== announcedBytes) {
        lease ??= openLease(request, bodies)
        lease.add(chunk.length)
      }
      chunks.push(chunk)
    } catch (error) {
      lease?.close()
      chunks.length = 0
      request.off('data', take).resume()
      reject(error)
    }
  }
  request.on('data', take)
  const end = () => {
    lease?.close()
    // Node's parser gives each chunk its own memory, so a command that lives long keeps no read buffer alive.
    if (chunks.length === 1) return resolve(chunks[0] as Buffer)
    const body = Buffer.concat(chunks)
    // The body is a copy, and only this function listens for the chunks. Those of a channel may be views of what its
    // socket has read. But one that fills such a read shares it with no other message, and the channel is past it.
    for (const chunk of chunks.splice(0)) free(chunk)
    resolve(body)
  }
  request.on('end', guarded(end, reject))
}

/**
 * Opens the request's share of the memory budget for bodies. The share is freed when the request ends or breaks off.
 */
function openLease(request: IncomingMessage, bodies: BodyBudget): BodyLease {
  const lease = bodies.open()
  request.once('close', () => lease.close())
  return lease
}

/** Returns the type of the body. Throws Refusal when the body is compressed. */
export function bodyTypeOf({
  'content-type': contentType,
  'content-encoding': encoding = 'identity',
}: IncomingHttpHeaders): BodyType {
  if (encoding !== 'identity') {
    throw new Refusal(
      'unsupported-media-type',
      `The body has the content-encoding ${JSON.stringify(encoding)}: send it without encoding.`,
    )
  }
  if (contentType === undefined) return 'none'
  if (contentType === 'application/json') return 'json'
  const [essence = '', ...parameters] = contentType.toLowerCase().split(';')
  const type = bodyTypes[essence.trim()] ?? 'other'
  return type === 'bytes' || parameters.every(allowsUtf8) ? type : 'other'
}

const bodyTypes: Readonly<Record<string, BodyType>> = {
  'application/json': 'json',
  'application/octet-stream': 'bytes',
  'application/x-ndjson': 'lines',
  'application/ndjson': 'lines',
  'application/jsonl': 'lines',
  'application/jsonlines': 'lines',
  'application/x-jsonlines': 'lines',
  'application/x-www-form-urlencoded': 'form',
  'text/plain': 'text',
}

/** Whether this parameter of a content-type is anything but a charset other than UTF-8. */
function allowsUtf8(parameter: string): boolean {
  const [name = '', value = ''] = parameter.split('=')
  return name.trim() !== 'charset' || /^\s*"?utf-?8"?\s*$/.test(value)
}

function bodyTooLargeRefusal(limitBytes: number): Refusal {
  const detail = `The body is larger than ${limitBytes} bytes, which this path never needs.`
  return new Refusal('invalid-parameter', detail)
}

/** Returns the refusal `command-too-large`. `what` is the subject of its message. */
export function commandTooLarge(what: string, maxCommandBytes: number): Refusal {
  const limit = `MAX_COMMAND_BYTES, which is ${maxCommandBytes}`
  return new Refusal('command-too-large', `${what} is larger than ${limit}: send it in parts, or a reference to it.`)
}

/** Returns the refusal of a wrong content-type. `wanted` describes what to send instead. */
export function unsupportedType({ 'content-type': contentType }: IncomingHttpHeaders, wanted: string): Refusal {
  const what = contentType === undefined ? 'no content-type' : `the content-type ${JSON.stringify(contentType)}`
  return new Refusal('unsupported-media-type', `The body has ${what}: send ${wanted}.`)
}
