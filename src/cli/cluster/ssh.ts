// One connection to a machine, through the system's `ssh`. It carries a root shell, which holds the lock and runs every
// step. Scripts and files travel on standard input, so no secret appears in the arguments of a process.

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { createReadStream } from 'node:fs'
import { createInterface } from 'node:readline'
import { hasCode } from '../../server/base/errors.ts'
import { environmentWith } from '../../server/config/environment.ts'
import { trapQuestions } from './questions.ts'

/**
 * The shell reads a line `VERB SIZE [NAME]`, and then SIZE bytes. A script that has arrived whole runs to its end, even
 * if the connection breaks. The shell ends after 30 silent seconds, which frees the lock and deletes the uploads.
 * Its own sign of life goes to standard error, where it cannot split an answer.
 *
 * `take` limits its time with `read`, because the `timeout` of Ubuntu 26.04 would add 100 ms to each block.
 * `copy` reports success with a line, because bash sometimes loses the exit code of a process substitution.
 */
const remoteShell = `export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C; unset NODE_OPTIONS; umask 077; cd /
(while sleep 5 2>&- && kill -0 $$; do echo >&2; done) </dev/null >/dev/null & pulse=$!
uploads=/var/cache/raft-sidecar-cluster.$$; lock=/run/raft-sidecar-cluster.lock; exec 9>>$lock
for old in \${uploads%.*}.*; do [ $old != $uploads ] && [ -e /proc/\${old##*.} ] || rm -rf $old; done
trap 'rm -rf $uploads; kill $pulse' EXIT
copy() { trap 'kill $!' TERM; dd bs="$size" count=1 iflag=fullblock status=none <&3 >&4 & wait $! && echo; }
take() { read -r -t 30 _ < <(copy) || { [ $? -le 128 ] || kill $!; false; }; } 3<&0 4>&1
printf '\\n@raft-sidecar 0\\n'
while read -r -t 30 verb size name; do
  case $verb in
    put) take >>"$uploads/$name" || exit ;;
    run) script=$(take); [ \${#script} = "$size" ] || exit
      out=$(set -e; exec </dev/null 2>&1; eval "$script")
      printf '\\n@raft-sidecar %s %s\\n' $? "$(printf %s "$out" | base64 -w0)" ;;
  esac
done`

const chunkBytes = 256 * 1024
const signOfLifeMs = 5000
/** A shared connection (ControlMaster) ignores our ServerAlive options, so the session counts for itself. */
const maxMissedSigns = 8

export function shellWord(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`
}

export class LoginError extends Error {
  /** Whether `ssh` could go on if it may ask for a passphrase, or about a new host key. */
  readonly needsPerson: boolean
  /** Whether the machine is certainly switched on. */
  readonly answers: boolean
  /** Whether a jump host was about to ask a question. */
  hasQuestion = false

  /** `ssh` has the exit code 255 for all its own errors, so only its text tells them apart. */
  constructor(output: string, exitCode: number | null) {
    const needsPerson = /Host key verification failed|Permission denied|authentication failures/.test(output)
    const advice = needsPerson
      ? ' Check that a plain `ssh` to that machine works.'
      : /sudo/.test(output)
        ? ' The user must be root, or may run sudo without a password.'
        : ''
    super(`${output.replace(/\.?$/, '.')}${advice}`)
    this.needsPerson = needsPerson
    this.answers = needsPerson || (exitCode !== 255 && exitCode !== null)
  }
}

export class SshSession {
  readonly #ssh: ChildProcessWithoutNullStreams
  readonly #lines: AsyncIterator<string>
  readonly #exitCode: Promise<number | null>
  /** Ends every wait. The pipes may never close, because the master of a shared connection holds them. */
  #hangUp = () => {}
  #errors = ''
  #missedSigns = 0
  #timer: NodeJS.Timeout | undefined

  private constructor(target: string, mayAsk: boolean, env: NodeJS.ProcessEnv) {
    const options = ['ServerAliveInterval=5', 'ServerAliveCountMax=6', 'RemoteCommand=none']
    // This timeout also runs while a person answers the question of a jump host.
    options.push(`ConnectTimeout=${mayAsk ? 120 : 10}`)
    if (!mayAsk) options.push('BatchMode=yes')
    const ssh = spawn('ssh', ['-T', ...options.flatMap((option) => ['-o', option]), '--', target, 'sh'], { env })
    this.#ssh = ssh
    for (const stream of [ssh.stdout, ssh.stderr]) stream.on('data', () => (this.#missedSigns = 0))
    ssh.stderr.on('data', (text) => {
      this.#errors = (this.#errors + text).slice(-4000)
    })
    ssh.on('error', (error) => {
      this.#errors = hasCode(error, 'ENOENT') ? 'This computer has no `ssh`. Install OpenSSH' : error.message
    })
    // The missing answer reports a broken connection.
    ssh.stdin.on('error', () => {})
    const lines = createInterface({ input: ssh.stdout })
    this.#lines = lines[Symbol.asyncIterator]()
    this.#exitCode = new Promise((resolve) => {
      this.#hangUp = () => {
        clearInterval(this.#timer)
        // After SIGKILL, a question for a passphrase would leave the terminal without its echo.
        ssh.kill(mayAsk ? 'SIGTERM' : 'SIGKILL')
        ssh.unref()
        lines.close()
        for (const stream of [ssh.stdin, ssh.stdout, ssh.stderr]) stream.destroy()
        resolve(ssh.killed ? null : ssh.exitCode)
      }
      ssh.on('close', resolve)
    })
    // The last words of `ssh` may still be in the pipes.
    ssh.on('exit', () => setTimeout(this.#hangUp, 1000).unref())
  }

  /** Rejects with LoginError. Only with `mayAsk` may `ssh` or a jump host use the terminal. */
  static async open(target: string, mayAsk: boolean): Promise<SshSession> {
    const trap = mayAsk ? null : trapQuestions()
    const session = new SshSession(target, mayAsk, environmentWith(trap?.env))
    const { stdin } = session.#ssh
    stdin.write(`exec $([ "$(id -u)" = 0 ] || echo sudo -n) bash -c ${shellWord(remoteShell)}\n`)
    try {
      await session.#answerWithin(mayAsk ? 180 : 60, 'The login has not ended')
    } catch (error) {
      throw Object.assign(error as LoginError, { hasQuestion: trap?.hasCaught() === true })
    } finally {
      trap?.remove()
    }
    // The banner must not pass for the cause of a later failure.
    session.#errors = ''
    session.#timer = setInterval(() => {
      if (++session.#missedSigns > maxMissedSigns) session.#giveUp('The machine has stopped answering')
      else stdin.write('\n')
    }, signOfLifeMs)
    return session
  }

  /**
   * Resolves with the output, or rejects with it. The script can use `$uploads`, and `$lock` as descriptor 9. Without
   * `maxSeconds`, it may run for as long as the machine is alive.
   */
  async run(script: string, maxSeconds?: number): Promise<string> {
    this.#ssh.stdin.write(`run ${Buffer.byteLength(script.trim())}\n${script.trim()}`)
    return await (maxSeconds ? this.#answerWithin(maxSeconds, 'The machine has not reported') : this.#answer())
  }

  /** Copies a file to `$uploads/NAME`. */
  async upload(path: string, name: string): Promise<void> {
    await this.run(`install -D -m 600 /dev/null "$uploads"/${shellWord(name)}; chmod 700 "$uploads"`)
    for await (const chunk of createReadStream(path, { highWaterMark: chunkBytes })) {
      const message = Buffer.concat([Buffer.from(`put ${chunk.length} ${name}\n`), chunk])
      if (await new Promise((resolve) => this.#ssh.stdin.write(message, resolve))) break
    }
    await this.run('true')
  }

  /** Resolves when the lock is free, unless the machine no longer answers. */
  async close(): Promise<void> {
    clearInterval(this.#timer)
    this.#ssh.stdin.end()
    const timeout = setTimeout(this.#hangUp, signOfLifeMs)
    this.#ssh.once('exit', this.#hangUp)
    await this.#exitCode
    clearTimeout(timeout)
  }

  #giveUp(reason: string): void {
    this.#errors = reason
    this.#hangUp()
  }

  async #answerWithin(seconds: number, failure: string): Promise<string> {
    const timeout = setTimeout(() => this.#giveUp(`${failure} within ${seconds} seconds`), seconds * 1000)
    return await this.#answer().finally(() => clearTimeout(timeout))
  }

  async #answer(): Promise<string> {
    let noise = ''
    for (let line = await this.#lines.next(); !line.done; line = await this.#lines.next()) {
      const [, exitCode, encoded = ''] = /^@raft-sidecar (\d+) ?(\S*)$/.exec(line.value) ?? []
      const output = Buffer.from(encoded, 'base64').toString()
      if (exitCode === '0') return output
      if (exitCode !== undefined) throw new Error(output || `A command has ended with exit code ${exitCode}.`)
      noise = line.value || noise
    }
    const exitCode = await this.#exitCode
    const errors = this.#errors.trim().split(/[\r\n]+/)
    // Behind a jump host, the last lines only say that the connection was closed.
    const cause = errors.findLast((line) => !/^(kex_exchange|stdio forwarding|Connection closed by UNKNOWN)/.test(line))
    throw new LoginError(cause || noise || 'The connection has ended', exitCode)
  }
}
