// Builds and runs scripts/containers/Dockerfile with Buildah, in namespaces whose only network is loopback. The base
// image is a stand-in made of this machine's programs, so nothing is pulled.

import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { project } from '../../../../../scripts/build/compile.ts'
import { namespaces, needs } from '../../../faults/site/needs.ts'

const run = promisify(execFile)

export interface Settings {
  readonly env?: Readonly<Record<string, string>>
  /** Each is `DIRECTORY:PATH`. */
  readonly volumes?: readonly string[]
}

/** Reason to skip a test, or false. */
export function whyNoBuildah(): string | false {
  if (spawnSync('buildah', ['--version']).error !== undefined) return 'buildah is not installed'
  if (process.getuid?.() !== 0) return 'needs root, to run the image as its own user'
  return needs.namespaces()
}

export class Buildah {
  readonly #directory: string
  /** Every process and mount ends with this one, which ends with its input. */
  readonly #holder = spawn('unshare', [...namespaces, 'sh', '-c', 'echo; exec cat'])
  readonly #started = once(this.#holder.stdout, 'data')
  readonly #ended = once(this.#holder, 'exit')

  constructor(directory: string) {
    this.#directory = directory
  }

  /** `context` holds the archive. Returns the command of the image. */
  async build(context: string): Promise<readonly string[]> {
    await this.#started
    await this.beside('ip', 'link', 'set', 'lo', 'up')
    await this.#createBase()
    const file = join(project, 'scripts/containers/Dockerfile')
    await this.#buildah('build', '--pull-never', '--file', file, '--tag', 'raft-sidecar', context)
    const { config } = JSON.parse((await this.#buildah('inspect', '--type=image', 'raft-sidecar')).stdout).OCIv1
    await this.#buildah('from', '--pull-never', '--name=built', 'raft-sidecar')
    // Otherwise Buildah may mount a volume of its own instead of the given one.
    await this.#buildah('config', '--volume=/data-', 'built')
    return [...config.Entrypoint, ...config.Cmd]
  }

  /** Runs a command of the image, as its user and with its variables. */
  run({ env = {}, volumes = [] }: Settings, ...command: readonly string[]) {
    const variables = Object.entries(env).map(([name, value]) => `--env=${name}=${value}`)
    const mounts = volumes.map((volume) => `--volume=${volume}`)
    return this.#buildah('run', '--cap-drop=all', ...variables, ...mounts, 'built', '--', ...command)
  }

  /** Runs a program of this machine, which shares the network and the process ids with the containers. */
  beside(...command: readonly string[]) {
    const at = `/proc/${this.#holder.pid}/ns`
    const env = { PATH: process.env.PATH, TMPDIR: this.#directory, BUILDAH_ISOLATION: 'chroot' }
    return run('nsenter', [`--net=${at}/net`, `--mount=${at}/mnt`, `--pid=${at}/pid_for_children`, ...command], { env })
  }

  async close(): Promise<void> {
    this.#holder.stdin.end()
    await this.#ended
  }

  /** The driver vfs works on every file system. */
  #buildah(...words: readonly string[]) {
    const storage = ['--storage-driver=vfs', `--root=${this.#directory}/storage`, `--runroot=${this.#directory}/run`]
    return this.beside('buildah', ...storage, ...words)
  }

  async #createBase(): Promise<void> {
    const root = join(this.#directory, 'base')
    const programs = ['/bin/sh', '/bin/ln', '/bin/readlink', '/bin/rm', '/bin/sleep', '/usr/bin/install']
    const libraries = (await run('ldd', [...programs, process.execPath])).stdout.match(/\/\S+(?= \(0x)/g) ?? []
    for (const path of new Set([...programs, ...libraries]))
      await cp(path, join(root, path.replace(/.*(?=\/libatomic)/, '/var/cache')), { dereference: true })
    await cp(join(project, 'test/real/containers/engines/apt-get.sh'), join(root, 'usr/bin/apt-get'))
    await mkdir(join(root, 'usr/local/bin'), { recursive: true })
    await this.#buildah('from', '--name=base', 'scratch')
    await this.#buildah('copy', '--chmod=755', 'base', root, '/')
    await this.#buildah('config', '--env=PATH=/usr/local/bin:/usr/bin:/bin', 'base')
    await this.#buildah('commit', '--rm', 'base', 'docker.io/library/debian:stable-slim')
  }
}
