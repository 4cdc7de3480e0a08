// An instance on etcd, where a put stands for a proposal, and a watch for a webhook. It speaks gRPC, because the JSON
// gateway would add to etcd's times.

import { once } from 'node:events'
import { connect, type IncomingHttpHeaders } from 'node:http2'
import type { Instance, Message, Placement } from './instance.ts'

export async function onEtcd({ port, zone, arrived }: Placement): Promise<Instance> {
  const session = connect(`http://127.0.0.1:${port}`)
  const headers = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' }
  const open = (method: string) => session.request({ ...headers, ':path': `/etcdserverpb.${method}` })

  async function call(method: string, request: Buffer): Promise<void> {
    const stream = open(method)
    const outcome: IncomingHttpHeaders = {}
    for (const event of ['response', 'trailers']) stream.on(event, (fields) => Object.assign(outcome, fields))
    await once(stream.end(frame(request)).resume(), 'end')
    if (outcome['grpc-status'] !== '0') throw new Error(`etcd refused ${method}: ${outcome['grpc-message']}`)
  }

  const watch = open('Watch/Watch').setEncoding('latin1')
  watch.write(frame(protobuf(protobuf(`zone-${zone}`))))
  await once(watch, 'data')
  let rest = ''
  watch.on('data', (text) => {
    // The events hold the JSON of the messages, so they need no decoder.
    const parts = (rest + text).split(/\{"id":(\d+),/)
    rest = parts.pop() ?? ''
    for (let at = 1; at < parts.length; at += 2) arrived(Number(parts[at]))
  })

  const put = (key: string, message: Message) => call('KV/Put', protobuf(key, JSON.stringify(message)))
  return {
    propose: (message) => put(`zone-${message.to}`, message),
    set: (message) => put(message.key, message),
    get: ({ key }) => call('KV/Range', protobuf(key)),
  }
}

/** Encodes the fields 1, 2, … of a message. Each is shorter than 16 KiB, so its length fits into two bytes. */
function protobuf(...fields: readonly (string | Buffer)[]): Buffer {
  return Buffer.concat(
    fields.flatMap((field, at) => {
      const bytes = Buffer.from(field)
      return [Buffer.of(((at + 1) << 3) | 2, (bytes.length & 127) | 128, bytes.length >> 7), bytes]
    }),
  )
}

function frame(message: Buffer): Buffer {
  const header = Buffer.alloc(5)
  header.writeUInt32BE(message.length, 1)
  return Buffer.concat([header, message])
}
