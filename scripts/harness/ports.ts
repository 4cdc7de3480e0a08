// Finds free loopback ports below the range that the system uses for outgoing connections. In that range, another
// connection could take the port of a killed process before the process is started again.

import { once } from 'node:events'
import { createServer } from 'node:net'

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
    else if (await isFree(port)) ports.push(port)
  }
  return ports
}

/** A block belongs to the process that listens on its first port, until that process ends. */
async function claimBlock(): Promise<void> {
  for (let tries = 0; tries < blocks; tries++) {
    const start = first + (block++ % blocks) * blockSize
    if ((await listenOn(start)) === null) continue
    for (let port = start + 1; port < start + blockSize; port++) unused.push(port)
    return
  }
  throw new Error('Cannot find a free port: all were given away or are in use')
}

async function isFree(port: number): Promise<boolean> {
  const server = await listenOn(port)
  if (server === null) return false
  server.close()
  await once(server, 'close')
  return true
}

/** Returns null when the port is in use. */
async function listenOn(port: number) {
  const server = createServer().unref()
  return await new Promise<typeof server | null>((resolve) => {
    server.once('error', () => resolve(null))
    server.listen(port, '127.0.0.1', () => resolve(server))
  })
}
