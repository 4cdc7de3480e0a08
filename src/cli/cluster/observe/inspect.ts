// Builds the report of a service, on its machine. It changes nothing, and reads what any release has left there.

import { existsSync, readdirSync, statSync } from 'node:fs'
import { getHeapStatistics } from 'node:v8'
import { exitCodes, messageOf } from '../../../server/base/errors.ts'
import { parseAddress } from '../../../server/config/address.ts'
import { instanceDirectory } from '../../../server/config/client-config.ts'
import { readTokens } from '../../../server/config/tokens.ts'
import { defaultStoreBytes } from '../../../server/node/shared/heap.ts'
import { listBackups } from '../../../server/recovery/backups/listing.ts'
import { nodeDisk } from '../../../server/storage/disk/node-disk.ts'
import { isListening } from '../../offline/ask-nodes.ts'
import { type DebFacts, debFacts } from '../deb.ts'
import { fileSettings, type SettingValues } from '../file.ts'
import {
  afterBackupFile,
  dataDirectoryOf,
  debHome,
  installedDebScript,
  lastWords,
  runTool,
  type ServiceLayout,
  savedSettings,
  savedText,
  startMsOf,
  unitDirectory,
  unitProperties,
} from '../service.ts'
import { inspectFiles, inspectOld } from './data.ts'
import { describeNode, releasesIn, withOwnNode } from './node.ts'
import { type HeldSecrets, type MachineSecrets, type NodeData, reportVersion, type ServiceReport } from './report.ts'

export interface ReportOptions {
  /** Reading the old directories can take seconds each. A machine without data reads them in any case. */
  readonly readsOld: boolean
  /** The old directories of this command's previous report. They never change, so they are not read again. */
  readonly knownOld?: ServiceReport['old']
  /** Which machines to dial, besides the members in the data. Null dials none. */
  readonly dials: readonly { readonly id: string; readonly peerAddress: string }[] | null
}

export async function inspectMachine(
  service: ServiceLayout,
  { readsOld, knownOld, dials }: ReportOptions,
): Promise<ServiceReport> {
  const [unit, timer, installed, applications, releases, asked] = await Promise.all([
    unitProperties(service.unit),
    unitProperties(service.timer),
    installedDeb(),
    applicationsOf(service),
    // This is a question of its own, because `describeNode` may fail with the status of a node that is too old.
    withOwnNode(service, async (_, status) => releasesIn(status)).catch(() => ({})),
    withOwnNode(service, async (client, status) => ({ status, node: await describeNode(client, status) })).catch(
      messageOf,
    ),
  ])
  const { status = null, node = null } = typeof asked === 'string' ? {} : asked
  const directory = dataDirectoryOf(service)
  const found = await inspectFiles(directory, status)
  const runs = unit.ActiveState === 'active'
  const hasFailed = unit.ActiveState === 'failed'
  const managed = savedText(service.managed)
  const [, hold = null, holdKind] = /^# (.*)(?:\n# kind: (.*))?/.exec(savedText(service.hold) ?? '') ?? []
  const hasLog = (name: string) => existsSync(`${unitDirectory}/${name}.d/raft-sidecar-log.conf`)
  return {
    version: reportVersion,
    installed,
    releases,
    setUp: !existsSync(service.env)
      ? 'none'
      : managed === null
        ? 'by-hand'
        : managed === installed?.build
          ? 'done'
          : 'unfinished',
    ...inspectSecrets(service),
    applications,
    backupLog: hasLog(service.timer) ? 'every-minute' : hasLog(service.backupUnit) ? 'with-backups' : 'never',
    hasOtherServices: namesIn(instanceDirectory).some(
      (name) => name.endsWith('.env') && name !== `${service.name}.env`,
    ),
    defaultStoreBytes: defaultStoreBytes(getHeapStatistics().heap_size_limit),
    state: runs ? 'running' : hasFailed && Number(unit.ExecMainStatus) === exitCodes.removed ? 'removed' : 'stopped',
    isEnabled: unit.UnitFileState === 'enabled' && timer.UnitFileState === 'enabled',
    needsRestart: runs && isOutdated(service, unit, installed),
    awaited: savedText(service.awaited) as ServiceReport['awaited'],
    isRestarted: Date.now() - changedMs(service.restarted) < 3_600_000,
    hold,
    holdKind: holdKind as ServiceReport['holdKind'],
    firstTry: JSON.parse(savedText(service.firstTry) ?? 'null'),
    missingDisk: await missingDisk(service.unit, directory),
    node,
    diagnosis: status?.diagnosis ?? (hasFailed ? await lastWords(service.unit, 'err') : String(asked)),
    problems:
      status?.problems.map(({ name, what, next, member, others }) => ({
        name,
        text: next ? `${what} ${next}` : what,
        ...(member !== null && others === undefined && { member }),
      })) ?? [],
    ...found,
    old: readsOld || found.data === null ? await inspectOld(directory, knownOld) : [],
    ...(await backupsOf(service, found.data).catch(() => ({ backups: 'unknown' as const }))),
    listening: dials === null ? [] : await listeningAmong([...dials, ...(found.data?.members ?? [])]),
  }
}

export async function installedDeb(): Promise<DebFacts | null> {
  const [control, checksums = ''] = (await runTool('sh', ['-c', installedDebScript])).split('\n\n')
  return control ? debFacts(control, checksums) : null
}

export function inspectSecrets(service: ServiceLayout): HeldSecrets {
  const { NODE_EXTRA_CA_CERTS: authorities, ...settings } = savedSettings(service)
  const hasCopiedAuthorities = authorities === service.files.NODE_EXTRA_CA_CERTS
  return {
    settings:
      authorities === undefined || hasCopiedAuthorities ? settings : { ...settings, NODE_EXTRA_CA_CERTS: authorities },
    secrets: secretsOf(service, hasCopiedAuthorities),
    handedToken: savedText(service.handedToken)?.replace('no-token-is-installed', '') || null,
    afterBackup: savedText(afterBackupFile),
  }
}

function secretsOf(service: ServiceLayout, hasCopiedAuthorities: boolean): MachineSecrets {
  const names = fileSettings.filter((name) => name !== 'NODE_EXTRA_CA_CERTS' || hasCopiedAuthorities)
  const files = Object.fromEntries(
    names.map((name) => [name, savedText(service.files[name])]).filter(([, text]) => text),
  )
  // A file counts only if the unit loads it. For example, the secret's file stays after a change to certificates.
  const credentials = savedText(`${unitDirectory}/${service.unit}.d/credentials.conf`)
  return {
    peer: credentials?.includes('=PEER_SECRET:') === false ? [] : wordsIn(service.peerSecret),
    app: wordsIn(service.appSecret).reverse(),
    tokens:
      existsSync(service.tokens) && credentials?.includes('API_TOKENS_FILE') !== false
        ? readTokens(service.tokens)
        : [],
    singleToken: savedText(service.singleToken)?.trim() ?? null,
    files,
  }
}

/** systemd copies a credential only when a unit starts, so only that copy says what an application runs with. */
async function applicationsOf(service: ServiceLayout): Promise<ServiceReport['applications']> {
  const found = []
  for (const unit of namesIn('/run/credentials')) {
    const token = savedText(`/run/credentials/${unit}/API_TOKEN`)
    if (token === null || (await unitProperties(unit)).ActiveState !== 'active') continue
    const text = (await runTool('systemctl', ['cat', unit]).catch(() => '')).replaceAll(
      '%i',
      /@(.*)\./.exec(unit)?.[1] ?? '',
    )
    if (text.split('\n').includes(`LoadCredential=API_TOKEN:${service.handedToken}`))
      found.push({ unit, secrets: [token, ...wordsIn(`/run/credentials/${unit}/APP_SECRET`)] })
  }
  return found
}

function isOutdated(service: ServiceLayout, unit: SettingValues, installed: DebFacts | null): boolean {
  if (installed !== null && !unit.ExecStart?.includes(debHome)) return true
  const startedMs = startMsOf(unit, -Number(process.hrtime.bigint()) / 1e6 + Date.now())
  const dropIns = `${unitDirectory}/${service.unit}.d`
  const paths = [
    ...[service.env, service.peerSecret, service.appSecret, service.singleToken, ...Object.values(service.files)],
    ...['/var/lib/dpkg/info/raft-sidecar.list', `${unitDirectory}/raft-sidecar@.service`, dropIns],
    ...namesIn(dropIns).map((name) => `${dropIns}/${name}`),
  ]
  // No restart would catch up with a file from the future.
  return paths.map(changedMs).some((ms) => ms > startedMs && ms <= Date.now())
}

/** A mount point without a disk, which the unit has used before or which /etc/fstab names above this directory. */
async function missingDisk(unit: string, directory: string): Promise<string | null> {
  const used = savedText(`${unitDirectory}/${unit}.d/raft-sidecar-disks.conf`)?.match(
    /(?<=^AssertPathIsMountPoint=).*/gm,
  )
  const listed = savedText('/etc/fstab')?.match(/(?<=^[ \t]*[^#\s]+[ \t]+)\/\S*[^/\s]/gm) ?? []
  const real = await runTool('realpath', ['--canonicalize-missing', directory])
  const paths = [
    ...(used ?? []).map((path) => path.replaceAll('%%', '%')),
    ...listed.filter((path) => `${real}/`.startsWith(`${path}/`)),
  ]
  for (const path of paths) if ((await runTool('mountpoint', ['--quiet', path]).catch(() => null)) === null) return path
  return null
}

async function backupsOf(
  service: ServiceLayout,
  data: NodeData | null,
): Promise<Pick<ServiceReport, 'backups' | 'lastBackup'>> {
  if ((await missingDisk(service.backupUnit, service.backups)) !== null) return { backups: 'unknown' }
  if (!namesIn(service.backups).some((name) => name.endsWith('.snapshot'))) return { backups: 'none' }
  const hasFailed = (await unitProperties(service.backupUnit)).ActiveState === 'failed'
  const newest = (await listBackups(nodeDisk, service.backups)).backups.at(-1)
  const backups = hasFailed ? 'failed' : newest && data && newest.index >= data.after ? 'current' : 'earlier'
  if (newest === undefined) return { backups }
  // The name says when the backup was saved. Its last entry may be much older.
  const time = newest.order.replace(/T(\d\d)-(\d\d)-(\d\d).*/, 'T$1:$2:$3Z')
  return { backups, lastBackup: { time, index: newest.index } }
}

async function listeningAmong(members: NonNullable<ReportOptions['dials']>): Promise<string[]> {
  const dialled = members.map(async ({ id, peerAddress }) => {
    const address = parseAddress(peerAddress, 1)
    return address !== null && (await isListening(address)) ? [id] : []
  })
  return (await Promise.all(dialled)).flat()
}

function changedMs(path: string): number {
  return Math.floor(statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0)
}

function namesIn(directory: string): readonly string[] {
  return existsSync(directory) ? readdirSync(directory) : []
}

function wordsIn(path: string): string[] {
  return savedText(path)?.match(/[^\s,]+/g) ?? []
}
