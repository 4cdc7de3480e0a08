// Tells systemd when the service is ready, what it does, and that it is alive (sd_notify). Node has no unix datagram
// sockets, so the program systemd-notify sends the messages. One child runs at a time, and messages that arrive
// meanwhile go with the next one. The unit needs NotifyAccess=all. Only the child gets NOTIFY_SOCKET. A failure is
// logged and never stops the service.

import { spawn } from 'node:child_process'
import type { Logger } from './logger.ts'

export type ServiceNotifier = ReturnType<typeof createServiceNotifier>

export interface ServiceNotifierOptions {
  /** Null when the process runs without systemd. Then every call does nothing. */
  readonly notifySocket: string | null
  /**
   * How long systemd waits for a keep-alive message. Null without a watchdog. Each message starts a process, so this is
   * 10 s or more.
   */
  readonly watchdogMs: number | null
  readonly logger: Pick<Logger, 'warn'>
  readonly program?: string
}

const searchPath = '/usr/bin:/bin:/usr/local/bin:/run/current-system/sw/bin'
const childTimeoutMs = 5000
const maxStatusLength = 200

export function createServiceNotifier(options: ServiceNotifierOptions) {
  const { notifySocket, watchdogMs, logger, program = 'systemd-notify' } = options

  let waiting = new Map<string, string>()
  let sending: Promise<void> | null = null
  let watchdog: NodeJS.Timeout | null = null

  async function notify(assignments: Readonly<Record<string, string>>): Promise<void> {
    if (notifySocket === null) return
    for (const [name, value] of Object.entries(assignments)) waiting.set(name, value)
    sending ??= sendAll({ NOTIFY_SOCKET: notifySocket, PATH: searchPath })
    await sending
  }

  async function sendAll(env: NodeJS.ProcessEnv): Promise<void> {
    while (waiting.size > 0) {
      const assignments = [...waiting].map(([name, value]) => `${name}=${value}`)
      waiting = new Map()
      const failure = await run(program, assignments, env)
      if (failure !== null) {
        logger.warn(
          { event: 'systemd-notify', assignments },
          `Could not tell systemd ${assignments.join(', ')}: ${failure}`,
        )
      }
    }
    sending = null
  }

  function close(): void {
    if (watchdog !== null) clearInterval(watchdog)
    watchdog = null
  }

  return {
    /**
     * Resolves when systemd has the message, or the attempt failed. Starts the keep-alive messages for the watchdog.
     */
    ready(status: string): Promise<void> {
      if (watchdogMs !== null && watchdog === null) {
        // One of three messages may fail, as on an overloaded machine. The timer needs the event loop, so systemd
        // notices when the loop hangs.
        watchdog = setInterval(() => void notify({ WATCHDOG: '1' }), watchdogMs / 3).unref()
      }
      return notify({ READY: '1', STATUS: oneLine(status) })
    },
    /** A sentence for `systemctl status`. */
    status(text: string): void {
      void notify({ STATUS: oneLine(text) })
    },
    stopping(): Promise<void> {
      close()
      return notify({ STOPPING: '1' })
    },
    /** Stops the keep-alive messages. */
    close,
  }
}

/** Null after a success, otherwise what went wrong. */
function run(program: string, args: readonly string[], env: NodeJS.ProcessEnv): Promise<string | null> {
  return new Promise((resolve) => {
    const child = spawn(program, args, { env, stdio: 'ignore', timeout: childTimeoutMs, killSignal: 'SIGKILL' })
    child.once('error', (error) => resolve(`${program} cannot be run (${error.message})`))
    child.once('exit', (code, signal) => {
      // When systemd stops a service, it sends SIGTERM to all of its processes. It then needs no more messages.
      if (code === 0 || signal === 'SIGTERM') resolve(null)
      else resolve(`${program} ended with ${signal ?? `exit code ${code}`}`)
    })
  })
}

function oneLine(text: string): string {
  return text.replace(/\s+/g, ' ').slice(0, maxStatusLength)
}
