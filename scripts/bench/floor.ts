// The least work that replicated writes take in Node: POST → a synced write on three disks → answer, with no Raft, no
// routing and no store. Each disk has one process and one write in progress. Requests that arrive meanwhile go into the
// next write.
// Run as: floor.ts leader API_PORT FOLLOWER_PORT... | floor.ts follower PORT, with the file to write to in FLOOR_FILE.

import { once } from 'node:events'
import { fdatasync, fdatasyncSync, openSync, writeSync } from 'node:fs'
import { createServer as createHttpServer, type ServerResponse } from 'node:http'
import { connect, createServer, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'

const [mode, ...ports] = process.argv.slice(2)
const file = openSync(process.env.FLOOR_FILE ?? 'floor.log', 'w')
// The file gets its full size first, because a sync takes longer while a file grows.
const fileBytes = 64 * 1024 * 1024
writeSync(file, Buffer.alloc(fileBytes))
fdatasyncSync(file)
let position = 0

function save(bytes: Buffer, done: () => void): void {
  if (position + bytes.length > fileBytes) position = 0
  writeSync(file, bytes, 0, bytes.length, position)
  position += bytes.length
  fdatasync(file, (error) => {
    if (error) throw error
    done()
  })
}

/** Answers each write, which comes after its length, with one byte. */
function follow(port: number): void {
  createServer((socket) => {
    let received = Buffer.alloc(0)
    socket.setNoDelay(true)
    socket.on('data', (chunk: Buffer) => {
      received = Buffer.concat([received, chunk])
      if (received.length < 4 || received.length < 4 + received.readUInt32BE(0)) return
      save(received.subarray(4), () => socket.write('.'))
      received = Buffer.alloc(0)
    })
  }).listen(port, '127.0.0.1')
}

async function lead(apiPort: number, followerPorts: readonly number[]): Promise<void> {
  const followers = await Promise.all(followerPorts.map(dial))
  let pending: { readonly body: Buffer; readonly response: ServerResponse }[] = []
  let inProgress: typeof pending = []
  let saved = 0
  let index = 0

  function next(): void {
    if (inProgress.length > 0 || pending.length === 0) return
    inProgress = pending
    pending = []
    saved = 0
    const bytes = Buffer.concat(inProgress.map(({ body }) => body))
    const length = Buffer.alloc(4)
    length.writeUInt32BE(bytes.length)
    for (const follower of followers) follower.write(Buffer.concat([length, bytes]))
    save(bytes, onSaved)
  }

  function onSaved(): void {
    saved += 1
    if (saved === 2) {
      for (const { response } of inProgress) {
        const body = `{"index":${++index},"term":1,"result":{"ok":true}}`
        response.writeHead(200, { 'content-type': 'application/json', 'content-length': body.length }).end(body)
      }
    }
    if (saved <= followers.length) return
    inProgress = []
    next()
  }

  for (const follower of followers) follower.on('data', onSaved)
  createHttpServer((request, response) => {
    const chunks: Buffer[] = []
    request.on('data', (chunk: Buffer) => chunks.push(chunk))
    request.on('end', () => {
      pending.push({ body: Buffer.concat(chunks), response })
      if (pending.length === 1) setImmediate(next)
    })
  }).listen(apiPort, '127.0.0.1')
}

/** Tries until the follower listens. */
async function dial(port: number): Promise<Socket> {
  for (;;) {
    const socket = connect(port, '127.0.0.1').setNoDelay(true)
    try {
      await once(socket, 'connect')
      return socket
    } catch {
      await pause(50)
    }
  }
}

const [port = 0, ...others] = ports.map(Number)
if (mode === 'follower') follow(port)
else await lead(port, others)
