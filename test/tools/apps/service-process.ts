// An example service as a process: started, asked, killed and started again.

import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import type { TestContext } from 'node:test'
import { appSecret } from '../../../scripts/harness/app-secret.ts'

const probe =
  'import hmac, http.server, sqlite3, sys; sys.exit(sqlite3.sqlite_version_info < (3, 27) or sys.version_info < (3, 10))'

const pythonPath = join(import.meta.dirname, '../../../src/python')
/** Lets a program import the package for Python from this checkout. */
export const pythonEnv = { PYTHONPATH: pythonPath, PYTHONDONTWRITEBYTECODE: '1' }

/** Reason to skip a test, or false when Python is installed. */
export function whyNoPython(): string | false {
  return spawnSync('python3', ['-c', probe]).status === 0
    ? false
    : 'needs python3 3.10 or newer with its standard library'
}

/** Reason to skip a test, or false when Go is installed. */
export function whyNoGo(): string | false {
  const minor = /go1\.(\d+)/.exec(spawnSync('go', ['version'], { encoding: 'utf8' }).stdout ?? '')?.[1]
  return Number(minor ?? 0) >= 19 ? false : 'needs go 1.19 or newer'
}

/** Go's race detector needs cgo and a C compiler. */
export function raceFlags(): string[] {
  const hasCgo = spawnSync('go', ['env', 'CGO_ENABLED'], { encoding: 'utf8' }).stdout.trim() === '1'
  return hasCgo && spawnSync('gcc', ['--version']).status === 0 ? ['-race'] : []
}

export interface ServiceOptions {
  /** A free port by default. */
  readonly port?: number
  readonly sidecarUrl?: string
  /** By default, the secret that the harness gives to nodes. */
  readonly secrets?: string
}

export interface Answer {
  readonly status: number
  /** The JSON value, or the text when it is not JSON. */
  readonly body: unknown
}

export class ServiceProcess {
  readonly url: string
  readonly #process: ChildProcess

  private constructor(url: string, process: ChildProcess) {
    this.url = url
    this.#process = process
  }

  /** The process ends with the test. */
  static async start(
    t: TestContext,
    [program, ...given]: readonly [string, ...string[]],
    { port = 0, sidecarUrl, secrets = appSecret }: ServiceOptions,
  ): Promise<ServiceProcess> {
    const sidecar = sidecarUrl === undefined ? [] : ['--sidecar', sidecarUrl]
    const child = spawn(program, [...given, '--port', String(port), ...sidecar], {
      stdio: ['ignore', 'pipe', 'inherit'],
      env: { ...process.env, ...pythonEnv, APP_SECRET: secrets },
    })
    t.after(() => child.kill('SIGKILL'))
    const [url] = (await once(createInterface(child.stdout as Readable), 'line')) as [string]
    return new ServiceProcess(url, child)
  }

  /** `directory` holds the database. */
  static inventory(t: TestContext, directory: string, options: ServiceOptions): Promise<ServiceProcess> {
    const script = join(pythonPath, 'examples/inventory.py')
    return ServiceProcess.start(t, ['python3', script, '--database', join(directory, 'inventory.db')], options)
  }

  get hooks(): string {
    return `${this.url}/raft`
  }

  async stop(signal: 'SIGKILL' | 'SIGTERM'): Promise<number | null> {
    const ended = once(this.#process, 'exit')
    this.#process.kill(signal)
    const [exitCode] = (await ended) as [number | null]
    return exitCode
  }

  /** `key` is the idempotency key of the request. */
  async post(path: string, value: unknown = null, key?: string): Promise<Answer> {
    const headers: Record<string, string> = key === undefined ? {} : { 'idempotency-key': key }
    return await read(await fetch(`${this.url}${path}`, { method: 'POST', headers, body: JSON.stringify(value) }))
  }

  async get(path: string): Promise<Answer> {
    return await read(await fetch(`${this.url}${path}`))
  }
}

async function read(response: Response): Promise<Answer> {
  const text = await response.text()
  try {
    return { status: response.status, body: JSON.parse(text) }
  } catch {
    return { status: response.status, body: text }
  }
}
