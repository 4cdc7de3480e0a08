// Keeps the runner of node:test from hanging after a test's process was killed. The runner would loop endlessly over a
// message that the process has not finished. It would also wait for programs that have inherited the process's output.

import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import type { Readable } from 'node:stream'
import { serialize } from 'node:v8'

/** Each message to the runner begins with these bytes, and then with the 32-bit length of the rest. */
const header = serialize(null).subarray(0, 2)
const lengthBytes = 4
/** Time to read what a failed process has left in its pipes. */
const drainMs = 3000

/** Call it before the runner starts these programs. */
export function surviveKillsOf(programs: readonly string[]): void {
  subscribe('child_process', (message) => {
    const child = (message as { readonly process: ChildProcess }).process
    child.once('spawn', () => {
      const { spawnargs, stdout, stderr } = child
      if (stdout === null || !spawnargs.some((argument) => programs.includes(argument))) return
      passOnlyWholeMessages(stdout)
      child.once('exit', (code) => {
        if (code === 0) return
        setTimeout(() => {
          stdout.destroy()
          stderr?.destroy()
        }, drainMs).unref()
      })
    })
  })
}

function passOnlyWholeMessages(stdout: Readable): void {
  const listeners = stdout.listeners('data')
  let rest: Buffer = Buffer.alloc(0)
  stdout.removeAllListeners('data').on('data', (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk])
    for (let size = firstPartBytes(rest); size > 0; size = firstPartBytes(rest)) {
      for (const listener of listeners) listener(rest.subarray(0, size))
      rest = rest.subarray(size)
    }
  })
}

/** The size of the first message, or of the plain output before it. 0 while that message is incomplete. */
function firstPartBytes(bytes: Buffer): number {
  const start = bytes.indexOf(header)
  if (start === -1) return bytes.at(-1) === header[0] ? bytes.length - 1 : bytes.length
  if (start > 0 || bytes.length < header.length + lengthBytes) return start
  const size = header.length + lengthBytes + bytes.readUInt32BE(header.length)
  return size <= bytes.length ? size : 0
}
