// Runs the classes of tests in the Python files of this folder, each as one process.

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { promisify } from 'node:util'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { pythonEnv } from '../../../../tools/apps/service-process.ts'
import { programOf, whyNoOldRelease } from '../../../../tools/upgrades/releases.ts'
import { pythonWith } from './python-with.ts'

const run = promisify(execFile)
const cwd = import.meta.dirname
const env = { ...process.env, ...pythonEnv, RAFT_SIDECAR_BIN: sidecarProgram }

/** The program or the module that a class of tests needs. */
const programs: Readonly<Record<string, readonly [string, string]>> = {
  Gunicorn: ['gunicorn', '--version'],
  Https: ['openssl', 'version'],
}
const modules: Readonly<Record<string, string>> = {
  Gevent: 'gevent',
  Pydantic: 'pydantic',
  // Each of these modules came with the release that the tests need: pydantic 2, Python 3.11 and Python 3.14.
  RandomModels: 'pydantic.alias_generators',
  Groups: 'asyncio.taskgroups',
  TaskGroups: 'asyncio.taskgroups',
  Annotations: 'annotationlib, typing_extensions',
  EagerTasks: 'annotationlib',
}

function whyNot(name: string, python: string | undefined): string | false {
  if (python === undefined) return `needs python3 with ${modules[name]}`
  if (name === 'OldNode') return whyNoOldRelease
  const command = programs[name]
  return command !== undefined && spawnSync(command[0], [command[1]]).status !== 0 && `needs ${command[0]}`
}

/**
 * Declares a test for each class that needs a library or a later Python, or else for each of the others. Leaves out the
 * classes that `without` names.
 */
export function testClasses({
  needModules,
  without = [],
}: {
  needModules: boolean
  without?: readonly string[]
}): void {
  for (const file of readdirSync(cwd).filter((name) => /^test_.*\.py$/.test(name))) {
    for (const [, name = ''] of readFileSync(join(cwd, file), 'utf8').matchAll(
      /^class (\w+)\((?:(?:\w+, )?Case|Replays)\)/gm,
    )) {
      if (Object.hasOwn(modules, name) !== needModules || without.includes(name)) continue
      const python = modules[name] === undefined ? 'python3' : pythonWith(modules[name])
      it(`passes the tests ${name} in ${file}`, { skip: whyNot(name, python) }, async () => {
        const own = name === 'OldNode' ? { ...env, RAFT_SIDECAR_BIN: await programOf('old') } : env
        const argv = ['-m', 'unittest', `${file.slice(0, -3)}.${name}`]
        const { stderr } = await run(python as string, argv, { cwd, env: own })
        assert.match(stderr, /Ran [1-9]\d* tests? .*\n\nOK\n$/)
      })
    }
  }
}
