// Gives a machine its package, settings and secrets, with the installer of that package.

import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { markJoinOnly } from '../../../server/recovery/replace-files.ts'
import { giveToOwner, nodeDisk } from '../../../server/storage/disk/node-disk.ts'
import { checkServiceSettings } from '../check-settings.ts'
import { inspectFiles } from '../observe/data.ts'
import { installedDeb } from '../observe/inspect.ts'
import { describeNode, withOwnNode } from '../observe/node.ts'
import type { MachineSecrets } from '../observe/report.ts'
import type { MachineSetup, SetUpAction } from '../plan/plan.ts'
import {
  afterBackupFile,
  createDataDirectory,
  dataDirectoryOf,
  debHome,
  runTool,
  type ServiceLayout,
  savedSettings,
  savedText,
  saveText,
  unitDirectory,
} from '../service.ts'
import { checkNewCertificate } from './certificate.ts'
import { poll, startNode, untilSafeToStop } from './unit.ts'

/** Resolves with null, or with the reason why the step has not begun and must be asked for again. */
export async function setUpMachine(
  service: ServiceLayout,
  action: SetUpAction,
  uploads: string,
): Promise<string | null> {
  const { setup, node } = action
  const { package: deb, secrets } = setup
  await checkServiceSettings(setup.settings, { hasTokens: secrets.tokens.length > 0 || secrets.singleToken !== null })
  await checkRuntimeOptions(setup.settings.NODE_OPTIONS)
  await checkDataDirectory(service, setup)
  await checkNewCertificate(service, setup)
  // Every user can read the copy of this file.
  if (secrets.files.NODE_EXTRA_CA_CERTS?.includes('PRIVATE KEY'))
    throw new Error('Remove the private key from NODE_EXTRA_CA_CERTS.')
  const installs = (await installedDeb())?.build !== deb.build
  const busy = installs ? await poll(10_000, async () => whyDpkgIsBusy()) : null
  if (busy !== null) return busy
  if (node === 'restart') await untilSafeToStop(service)
  saveText(service.managed, 'unfinished')
  if (installs) await installDeb(`${uploads}/${deb.build}`)
  // The mark comes before the settings, with which a reboot would start the node.
  if (action.isJoinOnly) {
    const directory = createDataDirectory(service, setup.settings)
    if ((await inspectFiles(directory)).files === 'none') await markJoinOnly(nodeDisk, directory)
    await giveToOwner(directory)
  }
  if (node !== 'keep') saveText(service.awaited, action.awaitsApplication ? 'application' : 'node')
  saveSettings(service, setup)
  saveText(service.turnedOff, null)
  saveText(afterBackupFile, setup.afterBackup, 0o700)
  await runInstaller(service, setup)
  // The installer does not sync its files, and they may hold the only copy of a new secret.
  await runTool('sync', ['--file-system', service.env])
  if (node === 'restart') await untilSafeToStop(service)
  if (node === 'restart' || (node === 'start' && !(await hasComeUp(service)))) await startNode(service, 'restart')
  saveText(service.managed, deb.build)
  if (action.marksRestart) saveText(service.restarted, new Date().toISOString())
  return null
}

/**
 * A node may have started or joined since the plan was made, and the others may now need it. The next plan restarts it
 * in its turn. Only nodes with expired certificates must restart together.
 */
async function hasComeUp(service: ServiceLayout): Promise<boolean> {
  const node = await withOwnNode(service, describeNode).catch(() => null)
  return node?.hasLeader === true && !node.hasExpiredCertificate
}

/** The service can write only into its own directory, unless a drop-in of the operator allows more. */
async function checkDataDirectory(service: ServiceLayout, { settings }: MachineSetup): Promise<void> {
  const directory = `${dataDirectoryOf(service, settings)}/`
  if ([service.state, service.state.replace('/private', '')].some((own) => directory.startsWith(`${own}/`))) return
  if (settings.DATA_DIR === savedSettings(service).DATA_DIR) return
  const dropIns = ['raft-sidecar@.service', service.unit].map((unit) => `${unitDirectory}/${unit}.d`)
  await runTool('grep', ['-Eqsr', '^(ReadWrite|Bind)Paths=', ...dropIns]).catch(() => {
    throw new Error(
      `The service cannot write to DATA_DIR. Leave it out, and mount the disk at ${dirname(service.state)}.`,
    )
  })
}

/** Node.js refuses to start with an option that it does not know. */
export async function checkRuntimeOptions(options: string | undefined): Promise<void> {
  if (options) await runTool('env', [`NODE_OPTIONS=${options}`, process.execPath, '--version'])
}

/** After its first boot, a cloud image installs updates, and holds the lock of dpkg for minutes. */
function whyDpkgIsBusy(): string | null {
  const { ino } = statSync('/var/lib/dpkg/lock-frontend', { throwIfNoEntry: false }) ?? {}
  const isHeld = savedText('/proc/locks')?.match(new RegExp(`POSIX .* WRITE .* [\\da-f]+:[\\da-f]+:${ino} `))
  return isHeld ? 'Another program, such as an automatic update, holds the lock of dpkg.' : null
}

/** Another program may still take the lock first. */
async function installDeb(path: string): Promise<void> {
  await runTool('dpkg', ['--install', path]).catch(async () => {
    await runTool('apt-get', ['--option=DPkg::Lock::Timeout=300', 'check']).catch(() => {})
    await runTool('dpkg', ['--install', path])
  })
}

function saveSettings(service: ServiceLayout, setup: MachineSetup): void {
  const authorities = setup.secrets.files.NODE_EXTRA_CA_CERTS
  if (authorities) saveText(service.files.NODE_EXTRA_CA_CERTS, authorities)
  const settings = { ...setup.settings, ...(authorities && { NODE_EXTRA_CA_CERTS: service.files.NODE_EXTRA_CA_CERTS }) }
  if (!isDeepStrictEqual(settings, savedSettings(service))) saveText(service.env, settingsText(settings))
}

export function settingsText(settings: MachineSetup['settings']): string {
  const quoted = (value: string) => (/^[\w./:=,@+-]*$/.test(value) ? value : `"${value.replace(/["\\`$]/g, '\\$&')}"`)
  const lines = Object.entries(settings).map(([name, value]) => `${name}=${quoted(value)}`)
  return ['# `raft-sidecar cluster apply` overwrites this file. Change cluster.yaml instead.', ...lines].join('\n')
}

/** The texts of the installer's files. The application starts as soon as it has a token, so the tokens come last. */
function secretTexts({ peer, app, tokens, singleToken, files }: MachineSecrets) {
  const { NODE_EXTRA_CA_CERTS: _, ...others } = files
  return Object.entries({
    PEER_SECRET_FILE: peer.join('\n'),
    ...others,
    APP_SECRET_FILE: app.toReversed().join(' '),
    API_TOKEN_FILE: singleToken,
    API_TOKENS_FILE: tokens.map(({ name, role, token }) => `${name} ${role} ${token}`).join('\n'),
  })
}

async function runInstaller(service: ServiceLayout, setup: MachineSetup): Promise<void> {
  const { peer, files, tokens, singleToken } = setup.secrets
  const given = [service.name, '--no-restart', `--backup-log=${setup.backupLog}`]
  if (peer.length > 0 && files.TLS_CERT) given.push('--keep-secret')
  // An adopted cluster may have no tokens, and its new machines must opt out.
  // Unlike API_TOKENS_FILE=, this removes no token.
  if (tokens.length === 0 && !singleToken) given.push('API_TOKEN_FILE=')
  if (!files.APP_HEADERS_FILE) saveText(service.files.APP_HEADERS_FILE, null)
  const directory = mkdtempSync('/run/raft-sidecar-secrets-')
  try {
    for (const [name, text] of secretTexts(setup.secrets)) {
      if (!text) continue
      saveText(`${directory}/${name}`, text, 0o600)
      given.push(`${name}=${directory}/${name}`)
    }
    await runTool(`${debHome}/scripts/install.sh`, given)
  } finally {
    rmSync(directory, { recursive: true })
  }
}
