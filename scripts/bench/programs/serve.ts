// What the programs of the benchmark share. Each line of standard input calls a function, and each line of standard
// output is a result. A program ends with its input, so it never outlives the benchmark.

import { createRequire } from 'node:module'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Client, createClient } from '../../../src/js/client/client.ts'

export type Functions = Record<string, (input: never) => Promise<unknown>>

export async function serve(functions: Functions): Promise<void> {
  for await (const line of createInterface(process.stdin).on('close', () => process.exit())) {
    const { name, input } = JSON.parse(line)
    console.log(JSON.stringify((await functions[name]?.(input as never)) ?? null))
  }
}

/** Loads a module as a program in this directory would. */
export function requireFrom<Module>(directory: string, name: string): Module {
  return createRequire(join(directory, 'package.json'))(name)
}

/** The client that was built in this checkout, as users install it. */
export function builtClient(checkout: string, port: number): Client {
  const built = requireFrom<{ createClient: typeof createClient }>(checkout, 'raft-sidecar/client')
  return built.createClient({ url: `http://127.0.0.1:${port}` })
}
