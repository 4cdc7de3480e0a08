// Checks that a user's program can start, so that a typing error neither waits for a lock nor fails every job.

import { spawnSync } from 'node:child_process'
import { accessSync, closeSync, constants, openSync, readSync, statSync } from 'node:fs'
import { type CliExitCode, cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'

/** Returns null when the program can start. */
export function programFailure(name: string): CliFailure | null {
  const path = find(name, constants.X_OK)
  if (path === undefined) {
    const file = find(name, constants.F_OK)
    if (file !== undefined) return cannotRun(name, `it is not executable. Run "chmod +x ${file}"`)
    return cannotRun(name, `there is no such program. ${adviceFor(name)}`, cliExitCodes.programNotFound)
  }
  const line = firstLine(path)
  if (line.startsWith('\uFEFF#!')) return cannotRun(name, 'it begins with a byte order mark. Save it without one')
  const [, interpreter] = /^#![ \t]*(?:\/usr\/bin\/env[ \t]+(?=\w))?(\S+)/.exec(line) ?? []
  if (interpreter === undefined) return null
  if (line.endsWith('\r')) return cannotRun(name, 'it has Windows line ends. Save it with LF')
  if (find(interpreter, constants.X_OK) !== undefined) return null
  return cannotRun(name, `its interpreter ${interpreter} is missing. Install it, or change the first line`)
}

export function cannotRun(name: string, reason: string, exitCode: CliExitCode = cliExitCodes.cannotRun): CliFailure {
  return new CliFailure(exitCode, 'cannot-run', `Cannot run ${JSON.stringify(name)}: ${reason}`)
}

function adviceFor(name: string): string {
  if (/\s/.test(name)) return 'Give each argument separately, or put "sh -c" before it'
  if (name.includes('/')) return 'Check the path'
  return find(`./${name}`, constants.F_OK) === undefined ? 'Check the name and PATH' : `Write ./${name}`
}

function find(name: string, mode: number): string | undefined {
  return placesOf(name).find((path) => {
    try {
      accessSync(path, mode)
      return statSync(path).isFile()
    } catch {
      return false
    }
  })
}

/** Asks the shell that starts the program, because it has its own default for PATH. */
function placesOf(name: string): readonly string[] {
  if (name.includes('/')) return [name]
  const script = `set -f; IFS=:; for directory in $PATH; do printf '%s\\n' "\${directory:-.}/$0"; done`
  const { stdout, error } = spawnSync('/bin/sh', ['-c', script, name], { encoding: 'utf8' })
  if (error !== undefined) throw cannotRun(name, error.message)
  return stdout.split('\n')
}

function firstLine(path: string): string {
  const bytes = Buffer.alloc(256)
  try {
    const descriptor = openSync(path, 'r')
    const length = readSync(descriptor, bytes)
    closeSync(descriptor)
    return bytes.toString('utf8', 0, length).split('\n')[0] ?? ''
  } catch {
    // A binary can be executable without being readable.
    return ''
  }
}
