// One of programs/ as a process of its own, so that its CPU time can be measured.

import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { compileText } from '../build/compile.ts'
import { appSecret } from '../harness/app-secret.ts'
import type { Functions } from './programs/serve.ts'
import { profilerEnv, type System } from './systems.ts'

const compiled = new Map<string, string>()

/** Returns the path of the compiled program. */
export async function compileProgram(name: string): Promise<string> {
  const path =
    compiled.get(name) ?? (await compileText(`bench-${name}`, `import './scripts/bench/programs/${name}.ts'`))
  compiled.set(name, path)
  return path
}

export class Program<Offered extends Functions> {
  readonly #child
  readonly #lines: AsyncIterator<string>

  constructor(path: string, args: readonly (string | number)[], env: Readonly<Record<string, string>> = {}) {
    this.#child = spawn(path, args.map(String), { env, stdio: ['pipe', 'pipe', 'inherit'] })
    this.#lines = createInterface(this.#child.stdout)[Symbol.asyncIterator]()
  }

  static async start<Offered extends Functions>(
    name: string,
    args: readonly (string | number)[],
    system?: System,
  ): Promise<Program<Offered>> {
    const env = { APP_SECRET: appSecret, ...profilerEnv(system) }
    return new Program(process.execPath, [await compileProgram(name), ...args], env)
  }

  get pid(): number {
    return this.#child.pid ?? Number.NaN
  }

  async call<Name extends keyof Offered & string>(
    name: Name,
    input: Parameters<Offered[Name]>[0],
  ): Promise<Awaited<ReturnType<Offered[Name]>>> {
    this.#child.stdin.write(`${JSON.stringify({ name, input })}\n`)
    const { done, value } = await this.#lines.next()
    if (done) throw new Error(`A program of the benchmark stopped during "${name}": see its error above`)
    return JSON.parse(value)
  }

  close(): void {
    this.#child.kill('SIGKILL')
  }
}
