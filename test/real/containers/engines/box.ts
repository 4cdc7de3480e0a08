// A box is a machine for an engine: it has its own network without a way out, mounts, processes, host name and cgroups.
// Everything in it ends with this process.

import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'

const run = promisify(execFile)

/** The hierarchies of cgroups v1, each with the cgroup of this process. The boxes stay within its limits. */
export function ownCgroups(): readonly {
  readonly controllers: string
  readonly name: string
  readonly path: string
}[] {
  const lines = [...readFileSync('/proc/self/cgroup', 'utf8').matchAll(/^\d+:([^:]+):(.*)$/gm)]
  return lines.map(([, controllers = '', own = '']) => {
    const name = controllers.replace('name=', '')
    return { controllers: controllers.replace('name=', 'none,name='), name, path: join('/sys/fs/cgroup', name, own) }
  })
}

/** The kubelet would set these for the whole machine, so it gets private copies. */
const kernelSettings =
  'vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops} kernel/keys/root_max{keys,bytes}'

export class Box {
  readonly name: string
  readonly directory: string
  readonly #env: NodeJS.ProcessEnv
  readonly #cgroups: readonly string[]
  #holder: { readonly child: ChildProcess; readonly ended: Promise<unknown> } | null = null
  /** The first process in the box, as this process sees it. */
  #pid = 0

  constructor(directory: string, env: NodeJS.ProcessEnv) {
    this.name = basename(directory)
    this.directory = directory
    this.#env = { ...env, HOME: directory, TMPDIR: directory }
    this.#cgroups = ownCgroups().map(({ path }) => `${path}/raft-sidecar-test-${process.pid}-${this.name}`)
  }

  async start(): Promise<void> {
    await mkdir(this.directory)
    for (const path of this.#cgroups) {
      await mkdir(path)
      for (const name of path.includes('/cpuset/') ? ['cpuset.cpus', 'cpuset.mems'] : [])
        await writeFile(`${path}/${name}`, await readFile(`${path}/../${name}`))
    }
    const joinCgroups = this.#cgroups.map((path) => `echo $$ >'${path}/cgroup.procs'\n`).join('')
    const namespaces = '--net --mount --pid --uts --ipc --cgroup'
    const start = `${joinCgroups}exec unshare ${namespaces} --fork --mount-proc --kill-child bash -ec "$0"`
    const options = { cwd: this.directory, env: this.#env, detached: true }
    const child = spawn('sh', ['-ec', start, this.#setup()], { ...options, stdio: ['pipe', 'pipe', 'inherit'] })
    this.#holder = { child, ended: once(child, 'exit') }
    await Promise.race([once(child.stdout, 'data'), this.#holder.ended])
    if (child.exitCode !== null) throw new Error(`Cannot create the namespaces of ${this.name}`)
    this.#pid = Number(await readFile(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8'))
    const variables = Object.entries(this.#env).map(([name, value]) => `${name}='${value}'`)
    const enter = `exec env -i ${variables.join(' ')} nsenter --target ${this.#pid} ${namespaces} --wdns="$PWD" "$@"`
    await writeFile(this.enter, `#!/bin/sh -e\n${joinCgroups}${enter}\n`, { mode: 0o755 })
  }

  /** A script that runs its arguments in the box. */
  get enter(): string {
    return join(this.directory, 'enter')
  }

  /** Returns the output. Rejects when any command fails. */
  async sh(script: string, cwd = this.directory): Promise<string> {
    const options = { cwd, maxBuffer: 2 ** 26, timeout: 30 * 60_000 }
    const running = run(this.enter, ['bash', '--norc', '-eo', 'pipefail', '-c', script], options)
    running.child.stdin?.end()
    const { stdout } = await running.catch((error) => Promise.reject(new Error(error.message + error.stdout)))
    return stdout.trim()
  }

  /** Starts a server. Its log is in the directory of the box. */
  async serve(command: string): Promise<void> {
    await this.sh(`setsid --fork ${command.replaceAll('\n', ' ')} >${command.split(' ')[0]}.log 2>&1`)
  }

  /** Connects the other box's eth0 to a device in this box, which has the other box's name. */
  async link(other: Box): Promise<void> {
    const ends = `${other.name} netns ${this.#pid} type veth peer name eth0 netns ${other.#pid}`
    await run('ip', ['link', 'add', ...ends.split(' ')])
  }

  async close(): Promise<void> {
    this.#holder?.child.stdin?.end()
    await this.#holder?.ended
    // The processes that have entered the box leave its cgroups a moment later.
    const remove =
      'for try in $(seq 50); do [ -e "$0" ] || exit 0; find "$0" -type d -delete || sleep 0.2; done; exit 1'
    for (const path of this.#cgroups) await run('sh', ['-c', remove, path])
  }

  #setup(): string {
    const mounts = ownCgroups().map(
      ({ controllers, name }) => `mount -t cgroup -o X-mount.mkdir,${controllers} cgroup /sys/fs/cgroup/${name}`,
    )
    return `hostname ${this.name}; ip link set lo up
      umount --recursive /sys/fs/cgroup; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /sys/fs/cgroup
      ${mounts.join('\n')}
      mount -t tmpfs tmpfs /run
      for path in var/lib var/log; do mkdir -p $path; mount --bind $path /$path; done
      for path in etc opt; do
        mkdir $path $path.work; mount -t overlay -o lowerdir=/$path,upperdir=$path,workdir=$path.work overlay /$path
      done
      rm -rf /etc/{resolv.conf,docker,cni}; echo 'nameserver 127.0.0.1' >/etc/resolv.conf
      for path in /proc/sys/{kernel,vm,fs} /sys/module; do mount --bind -o ro $path $path; done
      for name in ${kernelSettings}; do
        cat /proc/sys/$name >/run/\${name##*/}; mount --bind /run/\${name##*/} /proc/sys/$name
      done
      mount --make-rshared /
      echo ready; exec tini -- cat`
  }
}
