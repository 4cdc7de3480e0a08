// An interactive zsh without configuration, in a terminal into which a test pastes commands.

import assert from 'node:assert/strict'
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { stripVTControlCharacters } from 'node:util'

/** zsh turns bracketed paste on at each prompt, and off before it runs a command. */
const [prompt, commandStart] = ['\x1b[?2004h', '\x1b[?2004l']
/** The prompt holds the exit code of the last command. */
const promptText = '[exit code %?]'
/** After output without a final newline, zsh prints enough spaces to reach the next line. */
const endOfPartialLine = /(?<=\S) {20,}\r/g

export class Terminal {
  readonly #script: ChildProcessWithoutNullStreams
  /** All that the terminal has received since the last paste. */
  #received = ''

  private constructor(cwd: string) {
    // A new terminal has no variables of the npm that runs this test.
    const own = Object.entries(process.env).filter(
      ([name]) => !/^(npm_(?!config_(offline|registry|cache)$)|INIT_CWD)/.test(name),
    )
    const env = { ...Object.fromEntries(own), TERM: 'xterm', NO_COLOR: '1', PS1: promptText, PROMPT_EOL_MARK: '' }
    this.#script = spawn('script', ['--quiet', '--command', 'exec zsh -f -i', '/dev/null'], { cwd, env })
    this.#script.stdout.setEncoding('utf8').on('data', (text: string) => {
      this.#received += text
    })
  }

  static async open(cwd: string): Promise<Terminal> {
    const terminal = new Terminal(cwd)
    await terminal.#until(() => terminal.#isAtPrompt)
    return terminal
  }

  /** What the pasted commands have printed so far. */
  get output(): string {
    const [, printed = ''] = this.#received.split(commandStart)
    return stripVTControlCharacters(printed)
      .replace(/^[^\n]*\n/, '')
      .replaceAll('\r\n', '\n')
      .replace(endOfPartialLine, '\n')
      .replace(/^.*\r/gm, '')
  }

  paste(commands: string): void {
    this.#received = ''
    this.#script.stdin.write(`\x1b[200~${commands.trim()}\x1b[201~\r`)
  }

  /** Resolves with the output of commands that must succeed. */
  async run(commands: string): Promise<string> {
    this.paste(commands)
    return await this.#success()
  }

  /** Waits until the running command has printed what `isEnough` looks for. */
  async printed(isEnough: (output: string) => boolean): Promise<void> {
    await this.#until(() => isEnough(this.output) || this.#isAtPrompt)
    assert.ok(!this.#isAtPrompt, `The command has ended:\n${this.output}`)
  }

  /** Presses Ctrl-C, and waits for the prompt. */
  async interrupt(): Promise<void> {
    this.#script.stdin.write('\x03')
    await this.#until(() => this.#isAtPrompt)
  }

  async close(): Promise<void> {
    this.#script.kill('SIGKILL')
    await once(this.#script, 'close')
  }

  get #isAtPrompt(): boolean {
    return this.#received.includes(prompt)
  }

  async #success(): Promise<string> {
    await this.#until(() => this.#isAtPrompt)
    const { output } = this
    const [, printed = '', exitCode] = /^(.*)\[exit code (\d+)\]/s.exec(output) ?? []
    assert.equal(exitCode, '0', output)
    return printed
  }

  /** An installation may be silent for minutes on a busy machine. */
  async #until(condition: () => boolean): Promise<void> {
    const signal = AbortSignal.timeout(600_000)
    while (!condition())
      await once(this.#script.stdout, 'data', { signal }).catch(() =>
        assert.fail(`Still waiting after:\n${this.output}`),
      )
  }
}
