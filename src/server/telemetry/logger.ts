// Logs events to standard output, one JSON object per line. Secrets are removed by the names of their fields.

import { type DestinationStream, type Level, type Logger, pino, stdSerializers, stdTimeFunctions } from 'pino'
import { withoutIds } from '../base/without-ids.ts'
import { LogOutput } from './log-output.ts'

export type { Logger }

export interface LoggerOptions {
  readonly level: Level | 'silent'
  /** `cluster` and `node` are missing when the settings cannot be read. */
  readonly cluster?: string
  readonly node?: string
  /** Whether systemd's journal reads the log. Each line then begins with a priority, for `journalctl -p warning`. */
  readonly journal?: boolean
  /** Default: standard output. */
  readonly stream?: DestinationStream
}

/** The priorities of syslog for the levels of pino. */
const priorities: Readonly<Record<number, number>> = { 10: 7, 20: 7, 30: 6, 40: 4, 50: 3, 60: 2 }

const secretPaths = [
  'apiToken',
  'token',
  'authorization',
  'headers.authorization',
  'req.headers.authorization',
  'config.apiToken',
]

export function createLogger(options: LoggerOptions): Logger {
  const { level, cluster, node, journal = false } = options
  const stream = options.stream ?? new LogOutput()
  return pino(
    {
      level,
      base: { cluster, node, pid: process.pid },
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      // Without this serializer, an Error is logged as {}.
      serializers: { error: stdSerializers.err },
      redact: secretPaths,
      // Replace member ids with the names that users know. Audit lines stay exact, because they quote users' keys.
      hooks: { streamWrite: (line) => (line.includes('"event":"audit"') ? line : withoutIds(line)) },
    },
    journal ? withPriorities(stream) : stream,
  )
}

function withPriorities(stream: DestinationStream & { flush?(): void }): DestinationStream {
  return {
    // Asks pino to set `lastLevel` before each write.
    [Symbol.for('pino.metadata')]: true,
    lastLevel: 30,
    flush: () => stream.flush?.(),
    write(line: string) {
      stream.write(`<${priorities[this.lastLevel]}>${line}`)
    },
  } as DestinationStream & { lastLevel: number }
}
