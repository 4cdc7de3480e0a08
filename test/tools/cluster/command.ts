// Runs the command line beside a running sidecar.

import { execFile } from 'node:child_process'
import { sidecarProgram } from '../../../scripts/build/compile.ts'
import type { SidecarProcess } from '../../../scripts/harness/processes.ts'

export interface Printed {
  readonly exitCode: number
  readonly out: string
  readonly error: string
}

/** Runs `raft-sidecar ...args` with the environment of this sidecar. */
export function command(sidecar: SidecarProcess, ...args: readonly string[]): Promise<Printed> {
  const env = { NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE, ...sidecar.env }
  return new Promise((resolve, reject) => {
    const child = execFile(process.execPath, [sidecarProgram, ...args], { env }, (failure, out, error) => {
      if (child.exitCode === null) reject(failure ?? new Error(`${args.join(' ')} was ended by a signal`))
      else resolve({ exitCode: child.exitCode, out, error })
    })
  })
}
