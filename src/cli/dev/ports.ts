// Finds free loopback ports below the range that the system uses for outgoing connections. In that range, another
// connection could take the port of a killed process before the process is started again.

import { once } from 'node:events'
import { connect, createServer, type Server } from 'node:net'

const first = 10_240
const blockSize = 80
const blocks = 272

/** Processes start their search at different blocks. */
let block = process.pid
/** Ports of this process that were not given away yet. */
const unused: number[] = []

/** Never returns a port twice, and never a port that was given to another running process. */
export async function freePorts(wanted: number): Promise<number[]> {
  const ports: number[] = []
  while (ports.length < wanted) {
    const port = unused.shift()
    if (port === undefined) await claimBlock()
    else if ((await listenError(port)) === null) ports.push(port)
  }
  return ports
}

/** A block belongs to the process that listens on its first port, until that process ends. */
async function claimBlock(): Promise<void> {
  for (let tries = 0; tries < blocks; tries++) {
    const start = first + (block++ % blocks) * blockSize
    if (typeof (await listenOn(start)) === 'string') continue
    for (let port = start + 1; port < start + blockSize; port++) unused.push(port)
    return
  }
  throw new Error('Cannot find a free port: all were given away or are in use')
}

/** Null when the port is free, otherwise a code such as EADDRINUSE. */
export async function listenError(port: number): Promise<string | null> {
  const code = await tryListening(port, '127.0.0.1')
  if (code !== null) return code
  // A program on ::1 would get the webhooks while the application is down. Other errors mean that IPv6 is off.
  if ((await tryListening(port, '::1')) === 'EADDRINUSE') return 'EADDRINUSE'
  // macOS lets a server listen on 127.0.0.1 beside one that listens on all addresses, and then take its connections.
  return process.platform !== 'linux' && (await isAnswering(port)) ? 'EADDRINUSE' : null
}

async function tryListening(port: number, host: string): Promise<string | null> {
  const server = await listenOn(port, host)
  if (typeof server === 'string') return server
  server.close()
  await once(server, 'close')
  return null
}

async function isAnswering(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1')
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(1000) })
    return true
  } catch {
    return false
  } finally {
    socket.destroy()
  }
}

/** Resolves with the code of the error when it cannot listen. */
function listenOn(port: number, host = '127.0.0.1'): Promise<Server | string> {
  // An application may already be trying this port, and its connection would keep the server from closing.
  const server = createServer((socket) => socket.destroy()).unref()
  return new Promise((resolve) => {
    server.once('error', ({ code }: NodeJS.ErrnoException) => resolve(String(code)))
    server.listen(port, host, () => resolve(server))
  })
}
