// The terminal of the operator: a shell on one more machine, which the commands of the runbooks are pasted into.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'

const run = promisify(execFile)

export class Operator {
  /** Path of the home directory, as this process sees it. */
  readonly home: string
  readonly #root: string
  #preparation: string

  private constructor(root: string, preparation: string) {
    this.home = join(root, 'root')
    this.#root = root
    this.#preparation = preparation
  }

  /** `preparation` comes before every command. */
  static async start(image: string, directory: string, preparation: string): Promise<Operator> {
    const [upper, work, root] = ['upper', 'work', 'root'].map((part) => join(directory, 'operator', part))
    for (const path of [upper, work, root]) await mkdir(String(path), { recursive: true })
    const layers = `lowerdir=${image},upperdir=${upper},workdir=${work}`
    await run('mount', ['-t', 'overlay', 'overlay', '-o', layers, String(root)])
    await run('mount', ['--rbind', '/dev', `${root}/dev`])
    await run('mount', ['-t', 'proc', 'proc', `${root}/proc`])
    return new Operator(String(root), preparation)
  }

  /** Changes a variable for the commands that follow. */
  adapt(assignment: string): void {
    this.#preparation += `${assignment}\n`
  }

  /**
   * Rejects with the output when the last command fails. Like in a terminal, a command that fails does not keep the
   * next one from running.
   */
  async paste(commands: string): Promise<string> {
    const env = { PATH: '/usr/sbin:/usr/bin', HOME: '/root', TERM: 'dumb' }
    const shell = spawn('chroot', [this.#root, 'bash'], { env, stdio: ['pipe', 'pipe', 'pipe'] })
    let output = ''
    for (const stream of [shell.stdout, shell.stderr]) {
      stream.on('data', (part: Buffer) => {
        output += part
      })
    }
    shell.stdin.end(`cd\n${this.#preparation}\n${commands}`)
    const [exitCode] = await once(shell, 'close')
    if (exitCode === 0) return output
    throw new Error(`The operator's commands ended with exit code ${exitCode}:\n${commands}\n${output}`)
  }
}
