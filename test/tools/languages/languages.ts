// How to start the driver of each client.

import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { compiledPath } from '../../../scripts/build/compile.ts'
import { pythonEnv, raceFlags, whyNoGo, whyNoPython } from '../apps/service-process.ts'

export interface Language {
  readonly name: 'typescript' | 'python threads' | 'python asyncio' | 'go'
  /** Reason to skip its tests, or false. */
  whyNot(): string | false
  readonly env?: Readonly<Record<string, string>>
  /** Returns the command that starts the driver. What it builds goes into the directory. */
  prepare(directory: string): Promise<readonly [string, ...string[]]>
}

const drivers = join(import.meta.dirname, 'drivers')

export const typescript: Language = {
  name: 'typescript',
  whyNot: () => false,
  prepare: async () => [process.execPath, compiledPath('test/tools/languages/drivers/driver.ts')],
}

function python(manner: 'threads' | 'asyncio'): Language {
  return {
    name: `python ${manner}`,
    whyNot: whyNoPython,
    env: pythonEnv,
    prepare: async () => ['python3', join(drivers, 'driver.py'), manner],
  }
}

export const pythonThreads = python('threads')
export const pythonAsyncio = python('asyncio')
export const pythons = [pythonThreads, pythonAsyncio]

export const go: Language = {
  name: 'go',
  whyNot: whyNoGo,
  env: { GORACE: 'halt_on_error=1 atexit_sleep_ms=0' },
  async prepare(directory) {
    const program = join(directory, 'driver')
    await promisify(execFile)('go', ['build', ...raceFlags(), '-buildvcs=false', '-o', program, '.'], {
      cwd: join(drivers, 'go'),
    })
    return [program]
  },
}
