// A channel as a client in another language would open it, from the words of the manual.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import type { Socket } from 'node:net'
import type { TestContext } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { type AnswerHead, MessageReader } from '../../../../src/common/channel-messages.ts'

export const upgradeHeaders = { connection: 'upgrade', upgrade: 'raft-channel' }

export function message(head: unknown, body = ''): string {
  return [JSON.stringify(head), body].map((text) => `${Buffer.byteLength(text)}:${text},`).join('')
}

/** `target` is `METHOD /path`. */
export function callMessage(id: number, target: string, body = '', headers: object = {}): string {
  const [method, url] = target.split(' ')
  return message({ id, method, url, headers: { 'content-type': 'application/json', ...headers } }, body)
}

export async function openChannel(t: TestContext, port: number, headers: Record<string, string> = {}) {
  const asked = request({ host: '127.0.0.1', port, path: '/v1/channel', headers: { ...upgradeHeaders, ...headers } })
  asked.on('response', ({ statusCode }) => asked.destroy(new Error(`The upgrade got ${statusCode}`)))
  const [, socket] = (await once(asked.end(), 'upgrade')) as [IncomingMessage, Socket]
  t.after(() => socket.destroy())
  const messages: (AnswerHead & { readonly text: string; readonly chunk: number })[] = []
  let head: AnswerHead = { id: 0 }
  let parts: Buffer[] = []
  let chunk = 0
  const reader = new MessageReader({
    begin(next) {
      head = next
      parts = []
    },
    part: (bytes) => parts.push(bytes),
    end: () => messages.push({ ...head, text: Buffer.concat(parts).toString(), chunk }),
  })
  socket.on('error', () => {})
  socket.on('data', (bytes: Buffer) => {
    chunk++
    reader.read(bytes)
  })
  let lastId = 0

  function send(target: string, body = '', more: object = {}): number {
    socket.write(callMessage(++lastId, target, body, more))
    return lastId
  }

  /** The last message of a call. */
  function end(id: number) {
    return until(`the end of call ${id}`, () => messages.find((each) => each.id === id && !each.more))
  }

  /** `STATUS CODE OUTCOME`, as far as the answer has them. */
  async function summary(id: number): Promise<string> {
    const { status, text, cancel } = await end(id)
    assert.equal(cancel, undefined)
    const { code = '', outcome = '' } = JSON.parse(text)
    return `${status} ${code} ${outcome}`.trim()
  }

  function event(id: number, name: string) {
    return until(name, () => messages.find((each) => each.id === id && each.text.includes(`event: ${name}\n`)))
  }

  const call = (...given: Parameters<typeof send>) => summary(send(...given))
  return { socket, messages, send, end, summary, call, event, closed: () => until(() => socket.closed) }
}
