// A PostgreSQL server from Debian's package. It listens only on a Unix socket in its own temporary directory.

import assert from 'node:assert/strict'
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync } from 'node:fs'
import { chown, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { promisify } from 'node:util'
import pg from 'pg'
import { until } from '../../../../scripts/harness/until.ts'

const releases = '/usr/lib/postgresql'
const programs = (existsSync(releases) ? readdirSync(releases) : [])
  .map((release) => join(releases, release, 'bin'))
  .findLast((folder) => existsSync(join(folder, 'initdb')))

/** Reason to skip a test, or false. */
export const whyNoPostgresql = programs === undefined && 'PostgreSQL is not installed: run "apt-get install postgresql"'

export type PostgresqlServer = Awaited<ReturnType<typeof startPostgresql>>

export async function startPostgresql(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-pg-'))
  // PostgreSQL refuses to run as root.
  const idOf = (option: string) => Number(execFileSync('id', [option, 'nobody']))
  const user = process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : null
  if (user !== null) await chown(directory, user.uid, user.gid)
  const options = { ...user, cwd: directory, env: { PGDATA: directory } }
  const env = { PGHOST: directory, PGUSER: 'test', PGDATABASE: 'postgres' }
  let server: ChildProcess | null = null

  async function connect() {
    const client = new pg.Client({ host: directory, port: 5432, user: 'test', database: 'postgres', ssl: false })
    await client.on('error', () => {}).connect()
    return client
  }

  async function query(sql: string) {
    const client = await connect()
    return (await client.query(sql).finally(() => client.end())).rows
  }

  async function start(): Promise<void> {
    // No machine loses power here, so -F can turn fsync off.
    const args = ['-F', '-h', '', '-k', directory, '-B', '16MB']
    const started = spawn(`${programs}/postgres`, args, { ...options, stdio: ['ignore', 'ignore', 'pipe'] })
    server = started
    let log = ''
    started.stderr.on('data', (text) => {
      log += text
    })
    await until('PostgreSQL to answer', () => {
      assert.equal(started.exitCode, null, log)
      return query('SELECT 1').catch(() => null)
    })
  }

  /** Stops as abruptly as a crash. SIGKILL would leave the server's shared memory allocated. */
  async function stop(): Promise<void> {
    if (server?.kill('SIGQUIT')) await once(server, 'exit')
  }

  /** Runs a client program, such as pg_dump, and returns its output. */
  async function run(program: string, ...args: readonly string[]): Promise<string> {
    return (await promisify(execFile)(`${programs}/${program}`, args, { env, maxBuffer: 2 ** 26 })).stdout
  }

  process.once('exit', stop)
  t.after(async () => {
    await stop()
    process.off('exit', stop)
    await rm(directory, { recursive: true, force: true })
  })
  await promisify(execFile)(`${programs}/initdb`, ['--no-sync', '-U', 'test', '-A', 'trust', '-E', 'UTF8'], options)
  await start()
  return { env, connect, query, run, start, stop }
}
