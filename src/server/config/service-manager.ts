// Reads the variables that systemd or a container engine sets. They come only from the real environment, never from
// `.env`.

import { existsSync, fstatSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Environment } from './environment.ts'
import type { SettingProblems } from './problems.ts'

export interface ServiceManager {
  /** Socket for reporting readiness. Null when no service manager waits for it. */
  readonly notifySocket: string | null
  /** Longest time between two keep-alive messages. Null without a watchdog. */
  readonly watchdogMs: number | null
  /** Whether standard output goes to the journal. */
  readonly logsToJournal: boolean
}

/** Shortest systemd watchdog period that is accepted, because each keep-alive message starts a process. */
const minWatchdogMs = 10_000

/** Longest delay of a Node.js timer. A timer with a longer delay fires immediately. */
const longestTimerMs = 2 ** 31 - 1

/** Reads the notification socket, the watchdog period and the use of the journal from systemd's variables. */
export function readServiceManager(env: Environment, pid: number, problems: SettingProblems): ServiceManager {
  const notifySocket = env.NOTIFY_SOCKET || null
  const logsToJournal = goesToJournal(1, env)
  const forThisProcess = env.WATCHDOG_PID === undefined || env.WATCHDOG_PID === String(pid)
  if (notifySocket === null || !env.WATCHDOG_USEC || !forThisProcess)
    return { notifySocket, watchdogMs: null, logsToJournal }
  const watchdogMs = Math.min(Number(env.WATCHDOG_USEC) / 1000, longestTimerMs)
  if (!(watchdogMs >= minWatchdogMs)) {
    problems.add('WATCHDOG_USEC', env.WATCHDOG_USEC, 'is invalid: set WatchdogSec= to 10s or more, or remove it')
  }
  return { notifySocket, watchdogMs, logsToJournal }
}

/**
 * Whether systemd's journal reads this file descriptor. The journal takes a line's priority from a prefix like `<4>`.
 */
export function goesToJournal(descriptor: number, { JOURNAL_STREAM: stream }: Environment = process.env): boolean {
  if (!stream) return false
  const { dev, ino } = fstatSync(descriptor)
  return stream === `${dev}:${ino}`
}

/** Returns the paths of the certificate files from systemd's LoadCredential=, by setting name. */
export function loadedCertificates({ CREDENTIALS_DIRECTORY: directory }: Environment): Record<string, string> {
  if (!directory) return {}
  const paths = ['TLS_CERT', 'TLS_KEY', 'TLS_CA'].map((name) => [name, join(directory, name)] as const)
  return Object.fromEntries(paths.filter(([, path]) => existsSync(path)))
}

/** Returns the first directory of the systemd unit's StateDirectory=, or null. */
export function stateDirectory(env: Environment): string | null {
  return env.STATE_DIRECTORY?.split(':')[0] || null
}

/** The NAME of raft-sidecar@NAME, which systemd/raft-sidecar@.service shows in SETTINGS_FILE. Null for other nodes. */
export function serviceName({ SETTINGS_FILE: path = '' }: Environment = process.env): string | null {
  return /^\/etc\/raft-sidecar\/([^/]+)\.env$/.exec(path)?.[1] ?? null
}

/** Null outside a container. Our image and Podman set the variable `container`. */
export function containerEngine(env: Environment = process.env): 'kubernetes' | 'docker' | null {
  if (env.KUBERNETES_SERVICE_HOST) return 'kubernetes'
  return env.container ? 'docker' : null
}

/** Reads the mark that raft-sidecar-backup-check@.service has left. Null when this machine has no backups. */
export function backupsOfMachine({ MARKS_OF_BACKUPS: directory }: Environment = process.env) {
  if (!directory) return null
  const state = (['found', 'unknown'] as const).find((each) => existsSync(`${directory}/backups-${each}`))
  return state === undefined ? null : { state, service: basename(directory) }
}
