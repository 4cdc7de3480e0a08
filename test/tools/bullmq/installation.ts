// A project that has installed one version of BullMQ and the built package, and the two backends for its programs.

import assert from 'node:assert/strict'
import { type ChildProcess, fork, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdir, symlink } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { build } from 'esbuild'
import { startRedis } from '../../../scripts/bench/redis.ts'
import { project } from '../../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../../scripts/harness/processes.ts'

/** False, or why a test that needs Redis is skipped. */
export const skip = spawnSync('redis-server', ['--version']).status !== 0 && 'redis-server is not installed'

/** The names under which this project has installed them. */
export const versions = { oldest: 'bullmq-oldest', newest: 'bullmq' } as const

export type Version = keyof typeof versions
export type Backend = 'redis' | 'sidecar'

export interface Installation {
  start(program: string, version: Version, backend: Backend): ChildProcess
  /** Fails if a program on the sidecar has tried to reach Redis. */
  close(): Promise<void>
}

export async function install(programs: readonly string[]): Promise<Installation> {
  const cluster = await ClusterProcesses.start({ size: 1 })
  const opened: { close(): unknown }[] = [cluster]
  const redis = await startRedis((server) => {
    opened.push(server)
    return server
  })
  // The programs on the sidecar keep their options for Redis, which lead here.
  let strayConnections = 0
  const noRedis = createServer((socket) => {
    strayConnections++
    socket.destroy()
  })
  await once(noRedis.listen(0, '127.0.0.1'), 'listening')
  for (const [version, name] of Object.entries(versions)) await fill(join(cluster.directory, version), name, programs)
  const { apiUrl } = await cluster.leader()
  const settings = {
    redis: { execArgv: [], env: { REDIS_PORT: String(redis.port) } },
    sidecar: {
      execArgv: ['--import', 'raft-sidecar/bullmq/register'],
      env: { REDIS_PORT: String((noRedis.address() as AddressInfo).port), RAFT_SIDECAR_URL: apiUrl },
    },
  }
  return {
    start(program, version, backend) {
      const cwd = join(cluster.directory, version)
      const child = fork(`${program}.mjs`, { cwd, ...settings[backend], stdio: ['ignore', 'pipe', 'inherit', 'ipc'] })
      opened.push({ close: () => child.kill('SIGKILL') })
      return child
    },
    async close() {
      for (const each of [noRedis, ...opened.reverse()]) await each.close()
      assert.deepEqual([strayConnections, cluster.surprises], [0, []])
    },
  }
}

async function fill(directory: string, bullmq: string, programs: readonly string[]): Promise<void> {
  const modules = join(directory, 'node_modules')
  await mkdir(modules, { recursive: true })
  // Through a link, the adapter would find the BullMQ of this checkout.
  for (const name of ['package.json', 'dist'])
    await cp(join(project, name), join(modules, 'raft-sidecar', name), { recursive: true })
  await symlink(join(project, 'node_modules', bullmq), join(modules, 'bullmq'))
  await symlink(join(project, 'node_modules/@nestjs'), join(modules, '@nestjs'))
  await build({
    entryPoints: programs.map((name) => join(import.meta.dirname, 'programs', `${name}.ts`)),
    outdir: directory,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    packages: 'external',
    format: 'esm',
    platform: 'node',
    target: 'node26',
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
  })
}
