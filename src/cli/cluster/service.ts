// The files and units of one service on a machine, as scripts/install.sh lays them out.

import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { instanceDirectory } from '../../server/config/client-config.ts'
import { knownNames } from '../../server/config/settings.ts'
import { readSettingsFile } from '../../server/config/settings-file.ts'
import { plainForm } from '../../server/config/written-forms.ts'
import type { FileSetting, SettingValues } from './file.ts'

export const debHome = '/usr/lib/raft-sidecar'
export const unitDirectory = '/etc/systemd/system'
export const afterBackupFile = `${instanceDirectory}/after-backup`

/** Prints the control file of the installed deb, an empty line, and its checksums. Prints nothing without the deb. */
export const installedDebScript = `if dpkg-query --status raft-sidecar 2>/dev/null | grep -q '^Status: .* ok installed'; then
  dpkg-query --status raft-sidecar; echo; dpkg-query --control-show raft-sidecar md5sums 2>/dev/null || true; fi`

export type ServiceLayout = ReturnType<typeof layoutOf>

export function layoutOf(name: string) {
  const own = (ending: string) => `${instanceDirectory}/${name}.${ending}`
  const files = {
    TLS_CERT: own('crt'),
    TLS_KEY: own('key'),
    TLS_CA: own('ca'),
    APP_HEADERS_FILE: own('app-headers'),
    NODE_EXTRA_CA_CERTS: own('app-ca'),
  } satisfies Record<FileSetting, string>
  return {
    name,
    unit: `raft-sidecar@${name}.service`,
    backupUnit: `raft-sidecar-backup@${name}.service`,
    timer: `raft-sidecar-backup@${name}.timer`,
    env: own('env'),
    peerSecret: own('secret'),
    appSecret: own('app-secret'),
    singleToken: own('token'),
    handedToken: own('application-token'),
    tokens: `${instanceDirectory}/private/${name}/tokens`,
    files,
    state: `/var/lib/private/raft-sidecar/${name}`,
    backups: `/var/lib/raft-sidecar-backups/${name}`,
    /** Exists once the command manages the service. It holds the build of the last set-up, if that has finished. */
    managed: own('managed'),
    awaited: own('awaited'),
    firstTry: own('first-try'),
    turnedOff: `${unitDirectory}/raft-sidecar@${name}.service.d/raft-sidecar-removed.conf`,
    // A reboot deletes the following files.
    hold: `/run/systemd/system/raft-sidecar@${name}.service.d/raft-sidecar-hold.conf`,
    restarted: `/run/raft-sidecar-cluster/${name}.restarted`,
  }
}

/** The settings that have a value, in the form in which the node uses them. */
export function savedSettings({ env, state }: ServiceLayout): SettingValues {
  const variables = existsSync(env) ? readSettingsFile(env, 'systemd').variables : {}
  const plain = Object.entries(variables).map(([name, written]) => [
    name,
    knownNames.includes(name) ? plainForm(name, written, state) : written,
  ])
  return Object.fromEntries(plain.filter(([, value]) => value !== ''))
}

export function dataDirectoryOf(service: ServiceLayout, settings = savedSettings(service)): string {
  return resolve(service.state, settings.DATA_DIR ?? '')
}

/** Creates the directory with the modes that systemd would give it and its parents. */
export function createDataDirectory(service: ServiceLayout, settings?: SettingValues): string {
  const directory = dataDirectoryOf(service, settings)
  mkdirSync('/var/lib/private', { recursive: true, mode: 0o700 })
  mkdirSync(dirname(service.state), { recursive: true })
  mkdirSync(directory, { recursive: true, mode: 0o700 })
  return directory
}

export function savedText(path: string): string | null {
  return existsSync(path) ? readFileSync(path, 'utf8').trimEnd() : null
}

/** Replaces a file in one step, unless it has this text. Null deletes it. */
export function saveText(path: string, text: string | null, mode = 0o644): void {
  if (text === null) rmSync(path, { force: true })
  else if (savedText(path) !== text) {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(`${path}.new`, `${text}\n`, { mode, flush: true })
    renameSync(`${path}.new`, path)
  }
}

/** Resolves with the standard output, and rejects with what the program has said. */
export function runTool(program: string, given: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) =>
    execFile(program, given, (error, stdout, stderr) =>
      error ? reject(new Error(stderr.trim() || error.message)) : resolve(stdout.trim()),
    ),
  )
}

export async function unitProperties(unit: string): Promise<SettingValues> {
  const start = 'ExecMainStartTimestamp,ExecMainStartTimestampMonotonic'
  const names = `ActiveState,UnitFileState,MainPID,ExecMainStatus,ExecStart,InvocationID,${start}`
  // systemd 247 ignores --timestamp, and prints whole seconds in the local time zone.
  const lines = await runTool('env', ['TZ=UTC', 'systemctl', 'show', '--timestamp=us+utc', '--property', names, unit])
  return Object.fromEntries(lines.split('\n').map((line) => line.split(/=(.*)/)))
}

/** When the unit's main process has started. `bootMs` is the time at which the monotonic clock was 0. */
export function startMsOf(unit: SettingValues, bootMs: number): number {
  const shown = String(unit.ExecMainStartTimestamp)
  const shownMs = Date.parse(shown.replace(/^\w+ (\S+) (\S+) UTC$/, '$1T$2Z'))
  if (shown.includes('.')) return shownMs
  // In whole seconds, a file that was written just before the start would look newer. The monotonic clock has the
  // fraction, unless the time has been set since. Then the end of that second counts.
  const exactMs = bootMs + Number(unit.ExecMainStartTimestampMonotonic) / 1000
  return Math.abs(exactMs - (shownMs + 500)) < 550 ? exactMs : shownMs + 1000
}

/** What the unit's own programs have last written, without the lines of systemd. */
export async function lastWords(unit: string, priority: 'err' | 'info'): Promise<string> {
  const { InvocationID: run } = await unitProperties(unit)
  const options = [`--priority=${priority}`, '--lines=8', '--output=cat'] as const
  const lines = await runTool('journalctl', [`_SYSTEMD_INVOCATION_ID=${run}`, ...options]).catch(() => '')
  return `${lines.replace(/^\{.*\n?/gm, '').trim()}\nTo see more, run there: journalctl --unit ${unit}`.trim()
}
