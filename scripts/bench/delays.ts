// Makes nodes on one machine behave as if each had its own zone and disk. Clients reach their nodes without a delay.

import { spawnSync } from 'node:child_process'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { compiledDirectory } from '../build/compile.ts'

export interface Delays {
  /** Time of a message from one node to another, one way. */
  readonly hopMs: number
  readonly syncMs: number
}

const program = join(compiledDirectory, 'bench-delay')

/** Builds programs/delay.c and tries it. Returns what is wrong, or null. */
export function prepareDelays(): string | null {
  const source = join(import.meta.dirname, 'programs/delay.c')
  const built = spawnSync('gcc', ['-O2', '-pthread', '-o', program, source], { stdio: ['ignore', 2, 2] })
  if (built.status !== 0) return 'they need gcc and the headers of Linux 5.19: run "apt-get install gcc libc6-dev"'
  const { status, stderr } = spawnSync(program, ['0', '0', '0', 'true'], { encoding: 'utf8' })
  return status === 0 ? null : String(stderr).trim()
}

/** The command that runs a node with these delays. The node must listen for its peers on `peerHost`. */
export function delayed(delays: Delays | undefined, peerPort: number, command: readonly string[]): readonly string[] {
  if (delays === undefined) return command
  const delaysUs = [delays.hopMs, delays.syncMs].map((ms) => String(Math.round(1000 * ms)))
  return [program, ...delaysUs, String(peerPort), ...command]
}

/** Peers always connect to 127.0.0.1. With delays, a relay listens there. */
export function peerHost(delays: Delays | undefined): string {
  return delays === undefined ? '127.0.0.1' : '127.0.0.2'
}

/** With delays, the data is in memory, so that the real disk adds nothing to a sync. */
export function dataRoot(delays: Delays | undefined): string {
  return delays === undefined ? tmpdir() : '/dev/shm'
}
