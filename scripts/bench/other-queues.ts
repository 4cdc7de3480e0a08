// The servers of BullMQ and pg-boss: one Redis and one PostgreSQL, which sync each write before they answer. Their
// packages are not dependencies of this project, so they come from a directory that the user names.

import { execFileSync, type SpawnOptions, spawn, spawnSync } from 'node:child_process'
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../harness/ports.ts'
import { until } from '../harness/until.ts'
import { onCores } from './cores.ts'
import type { Library } from './programs/queue-user.ts'
import type { Own } from './scope.ts'

export interface OtherQueue {
  readonly name: Library
  /** Directory in which the package is installed. */
  readonly packages: string
  /** Starts the server, and resolves with its port. */
  start(own: Own, cores: string | undefined): Promise<number>
}

interface Launch {
  readonly command: readonly string[]
  readonly user?: Pick<SpawnOptions, 'uid' | 'gid'>
}

/** Says how to install those that are missing. */
export function installedQueues(packages: string | undefined, without: readonly string[]): OtherQueue[] {
  const known = [
    { name: 'bullmq', version: 5, debian: 'redis-server', program: 'redis-server', prepare: redis },
    { name: 'pg-boss', version: 10, debian: 'postgresql', program: postgresProgram('postgres'), prepare: postgres },
  ] as const
  return known.flatMap(({ name, version, debian, program, prepare }): OtherQueue[] => {
    if (without.includes(name)) return []
    const hasPackage = packages !== undefined && existsSync(join(packages, 'node_modules', name))
    if (hasPackage && spawnSync(program, ['--version']).status === 0)
      return [{ name, packages, start: (own, cores) => startServer(own, cores, prepare) }]
    console.log(
      `${name} is left out: run "apt-get install ${debian}" and "npm install --prefix DIR ${name}@${version}", and add "--packages DIR"`,
    )
    return []
  })
}

function redis(directory: string, port: string): Launch {
  const durable = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', '']
  return { command: ['redis-server', '--bind', '127.0.0.1', '--port', port, '--dir', directory, ...durable] }
}

function postgres(directory: string, port: string): Launch {
  const id = (flag: string) => Number(execFileSync('id', [flag, 'nobody'], { encoding: 'utf8' }))
  // PostgreSQL refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: id('-u'), gid: id('-g') } : {}
  if (user.uid !== undefined) chownSync(directory, user.uid, user.gid)
  const settings = ['--username=postgres', '--auth=trust', '--no-locale', '--encoding=UTF8']
  execFileSync(postgresProgram('initdb'), [...settings, directory], { ...user, cwd: directory })
  return { command: [postgresProgram('postgres'), '-D', directory, '-h', '127.0.0.1', '-p', port, '-k', ''], user }
}

/** Debian keeps these programs outside the PATH. */
function postgresProgram(name: string): string {
  const root = '/usr/lib/postgresql'
  const paths = existsSync(root) ? readdirSync(root).map((version) => join(root, version, 'bin', name)) : []
  return paths.findLast(existsSync) ?? name
}

async function startServer(own: Own, cores: string | undefined, prepare: typeof redis): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), 'raft-sidecar-bench-'))
  const [port = 0] = await freePorts(1)
  const { command, user } = prepare(directory, String(port))
  const child = spawn(...onCores(cores, command), { ...user, cwd: directory })
  const close = () => {
    process.off('exit', close)
    // After SIGKILL, PostgreSQL would leave its shared memory behind.
    child.kill(prepare === postgres ? 'SIGQUIT' : 'SIGKILL')
    rmSync(directory, { recursive: true, force: true, maxRetries: 10, retryDelay: 50 })
  }
  process.once('exit', close)
  own({ close })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (text) => {
      output += text
    })
  }
  await until(`${command[0]} to start`, () => {
    if (child.exitCode !== null) throw new Error(`${command[0]} stopped:\n${output}`)
    return /ready to accept connections/i.test(output)
  })
  return port
}
