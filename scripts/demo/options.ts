// The options of the command line. Invalid options print the usage.

import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { messageOf } from '../../src/server/base/errors.ts'

export interface Options {
  /** An absolute path. */
  readonly folder: string
  readonly keep: boolean
  /** A new machine takes the place of the killed one. Otherwise the killed sidecar is started again. */
  readonly replace: boolean
  readonly tasks: number
  /** Tasks that arrive per second. */
  readonly rate: number
}

const usage = `Usage: npm run demo -- [folder] [--replace] [--keep] [--tasks 3000] [--rate 250]

  folder    hash the files in this folder, one per task, repeatedly if there are too few (default: this project)
  --replace do not start the killed node again: a fourth machine takes its place
  --keep    keep the cluster running after the proof, and print curl commands to try
  --tasks   number of tasks, 10 to 20000
  --rate    number of tasks that arrive per second, 1 to 5000`

/** Ends the process after --help, and for invalid options. */
export function readOptions(argv: readonly string[]): Options {
  try {
    const { values, positionals } = parseArgs({
      args: [...argv],
      allowPositionals: true,
      options: {
        keep: { type: 'boolean', default: false },
        replace: { type: 'boolean', default: false },
        tasks: { type: 'string', default: '3000' },
        rate: { type: 'string', default: '250' },
        help: { type: 'boolean', short: 'h', default: false },
      },
    })
    if (values.help) {
      console.log(usage)
      process.exit(0)
    }
    if (positionals.length > 1) throw new Error(`Give at most one folder, not ${positionals.length}`)
    return {
      folder: folder(positionals[0] ?? resolve(import.meta.dirname, '../..')),
      keep: values.keep,
      replace: values.replace,
      tasks: whole('--tasks', values.tasks, 10, 20_000),
      rate: whole('--rate', values.rate, 1, 5_000),
    }
  } catch (error) {
    console.error(`${messageOf(error)}\n\n${usage}`)
    process.exit(64)
  }
}

function folder(path: string): string {
  const found = statSync(path, { throwIfNoEntry: false })
  if (!found?.isDirectory()) throw new Error(`${path} is not a folder`)
  return resolve(path)
}

function whole(name: string, text: string, minimum: number, maximum: number): number {
  const value = Number(text)
  if (Number.isInteger(value) && value >= minimum && value <= maximum) return value
  throw new Error(`${name} is ${text}: give a whole number from ${minimum} to ${maximum}`)
}
