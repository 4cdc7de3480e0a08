// The operator's computer: a shell, which the commands of the manual are pasted into. It has `raft-sidecar` from the
// npm package, and that program finds only Node.js and ssh.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFile, cp, mkdir, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'

const run = promisify(execFile)

const launcher = '#!/bin/sh\nPATH=/opt/tools\nexec node /opt/package/dist/main.js "$@"\n'

export class Operator {
  /** Path of the directory in which commands run, as this process sees it. */
  readonly directory: string
  readonly #root: string

  private constructor(root: string) {
    this.directory = join(root, 'root/work')
    this.#root = root
  }

  static async start(image: string, directory: string): Promise<Operator> {
    const [upper, work, root] = ['upper', 'work', 'root'].map((part) => join(directory, 'operator', part))
    for (const path of [upper, work, root]) await mkdir(String(path), { recursive: true })
    const layers = `lowerdir=${image},upperdir=${upper},workdir=${work}`
    await run('mount', ['-t', 'overlay', 'overlay', '-o', layers, String(root)])
    await run('mount', ['--rbind', '/dev', `${root}/dev`])
    await run('mount', ['-t', 'proc', 'proc', `${root}/proc`])
    for (const path of ['opt/tools', 'root/work']) await mkdir(`${root}/${path}`)
    await copyFile(process.execPath, `${root}/opt/tools/node`)
    await symlink('/usr/bin/ssh', `${root}/opt/tools/ssh`)
    await writeFile(`${root}/usr/local/bin/raft-sidecar`, launcher, { mode: 0o755 })
    // The LogLevel of the image would hide the banner. Machines from another image have other host keys.
    await writeFile(`${root}/root/.ssh/config`, 'StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n')
    return new Operator(String(root))
  }

  async install(npmPackage: string): Promise<void> {
    await run('tar', ['-xf', npmPackage, '-C', join(this.#root, 'opt')])
  }

  /** Returns the command that gives a shell Node.js and npm, without a registry. */
  async addNpm(): Promise<string> {
    const { stdout } = await run('npm', ['root', '--global'])
    // An earlier group may have added both, and `cp` cannot overwrite the links among npm's files.
    for (const name of ['npm', 'npm-tools']) await rm(`${this.#root}/opt/${name}`, { recursive: true, force: true })
    await cp(join(stdout.trim(), 'npm'), `${this.#root}/opt/npm`, { recursive: true })
    await mkdir(`${this.#root}/opt/npm-tools`)
    for (const name of ['npm', 'npx'])
      await symlink(`/opt/npm/bin/${name}-cli.js`, `${this.#root}/opt/npm-tools/${name}`)
    return 'export PATH=/opt/npm-tools:/opt/tools:/usr/bin npm_config_offline=true npm_config_update_notifier=false'
  }

  async emptyDirectory(): Promise<void> {
    await rm(this.directory, { recursive: true })
    await mkdir(this.directory)
  }

  /**
   * Returns the standard output. Rejects with all output when the last command fails. Like in a terminal, a command
   * that fails does not keep the next one from running.
   */
  async paste(commands: string): Promise<string> {
    return await this.#start(commands).output
  }

  /**
   * Kills the command once this step has reached its machine, where it runs to its end. Returns the lines of that step
   * and of those that have begun with it. There are none if the command has fewer steps.
   */
  async interrupt(command: string, step: number): Promise<readonly string[]> {
    const { shell, output } = this.#start(`exec ${command}`)
    const lines: string[] = []
    createInterface(shell.stdout).on('line', (line) => {
      if (!(Number(/^(\d+)\. /.exec(line)?.[1]) >= step)) return
      // The command prints the line before it sends the step. No step is over within this time.
      if (lines.push(line) === 1) setTimeout(() => shell.kill('SIGKILL'), 100)
    })
    await output.catch((error) => {
      if (lines.length === 0) throw error
    })
    return lines
  }

  #start(commands: string) {
    const env = { PATH: '/usr/local/bin:/usr/sbin:/usr/bin', HOME: '/root', TERM: 'dumb' }
    const words = [this.#root, 'bash', '--norc', '-c', `cd ~/work\n${commands}`]
    const shell = spawn('chroot', words, { env, stdio: ['ignore', 'pipe', 'pipe'] })
    const printed = { stdout: '', stderr: '' }
    for (const name of ['stdout', 'stderr'] as const) {
      shell[name].on('data', (part: Buffer) => {
        printed[name] += part
      })
    }
    const output = once(shell, 'close').then(([exitCode]) => {
      if (exitCode === 0) return printed.stdout
      // The commands are not in the message, where they could satisfy a test's pattern.
      const message = `The operator's commands ended with exit code ${exitCode}:\n${printed.stdout}\n${printed.stderr}`
      throw Object.assign(new Error(message), { commands, exitCode, ...printed })
    })
    return { shell, output }
  }
}
