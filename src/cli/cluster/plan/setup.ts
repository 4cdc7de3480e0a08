// Compares one machine with the file: what it should have, what differs, and which changes are refused.

import { isOlder } from '../../../common/package.ts'
import { formatSize, parseSizeBytes } from '../../../common/size.ts'
import { knownNames } from '../../../server/config/settings.ts'
import { shownListenerUrl } from '../../../server/config/urls.ts'
import { plainForm } from '../../../server/config/written-forms.ts'
import {
  applicationUrls,
  type ClusterFile,
  defaultTokens,
  derivedSettings,
  fileSettings,
  foundersIn,
  hasHooks,
  isSettingOfFile,
  type SettingValues,
} from '../file.ts'
import { hasPlaceholder } from '../hidden-secrets.ts'
import { listNames, type MachineSetup, type PlanStep, refusePlan, type SetUpAction } from './plan.ts'
import { type SharedSecretPlan, secretsFor, tokensNamed } from './secrets.ts'
import { releaseOf, type SeenMachine, type WantedMachine } from './survey.ts'

export interface MachineChange {
  readonly machine: WantedMachine
  readonly setup: MachineSetup
  /** The differences that only a restart takes over. */
  readonly restartFor: readonly string[]
  /** The differences that need no restart. */
  readonly others: readonly string[]
}

export function changeFor(file: ClusterFile, machine: WantedMachine, shared: SharedSecretPlan): MachineChange {
  const { listed, secrets: own } = machine
  const settings = Object.fromEntries(Object.entries(listed.settings).filter(([, value]) => value !== ''))
  // `none` stays, because the node would not start without it while its snapshot holds the state of the hooks.
  if (machine.settings.APP_URL) settings.APP_URL ??= 'none'
  const sorted = (values: SettingValues) =>
    foundersIn(values)
      .map(({ id, peerAddress }) => `${id}=${peerAddress}`)
      .sort()
      .join()
  if (machine.settings.MEMBERS && sorted(machine.settings) === sorted(settings))
    settings.MEMBERS = machine.settings.MEMBERS
  const secrets = secretsFor(machine, shared)
  const afterBackup = file.afterBackup ?? (machine.hasOtherServices ? machine.afterBackup : null)
  const backupLog = file.backupLog ?? 'with-backups'
  const release = releaseOf(machine)
  const build = release === listed.package.release ? 'another build of ' : ''
  const restartFor = [
    changesPackage(machine) && `package: ${release ?? '(none)'} -> ${build}${listed.package.release}`,
    ...Object.keys({ ...settings, ...machine.settings }).map(
      (name) =>
        settings[name] !== machine.settings[name] && describeChange(name, machine.settings[name], settings[name]),
    ),
    difference('secret', own.peer, secrets.peer),
    difference('APP_SECRET', own.app, secrets.app),
    difference('API_TOKEN', [own.singleToken], [secrets.singleToken]),
    ...fileSettings.map((name) => difference(name, [own.files[name]], [secrets.files[name]])),
    own.tokens.length === 0 && secrets.tokens.length > 0 && 'tokens: required from now on',
  ].filter((each) => each !== false)
  if (restartFor.length === 0 && (machine.needsRestart || machine.setUp === 'unfinished'))
    restartFor.push('an earlier change still needs a restart')
  const others = [
    ...[...new Set([...own.tokens, ...secrets.tokens].map(({ name }) => name))].flatMap((name) => {
      const [before, after] = [own, secrets].map(({ tokens }) => tokens.find((each) => each.name === name)?.role)
      const role = before !== undefined && after !== undefined && before !== after
      const tokens = difference(`token ${name}`, tokensNamed(own, name), tokensNamed(secrets, name))
      return [tokens, role && `token ${name}: ${before} -> ${after}`]
    }),
    difference('afterBackup', [machine.afterBackup], [afterBackup]),
    machine.backupLog !== backupLog && `backupLog: ${machine.backupLog} -> ${backupLog}`,
    !machine.isEnabled && 'the node starts at boot, and takes backups',
    machine.setUp === 'by-hand' && 'the file manages this machine from now on',
  ].filter((each) => each !== false)
  return { machine, setup: { package: listed.package, settings, secrets, afterBackup, backupLog }, restartFor, others }
}

export function changesPackage(machine: WantedMachine): boolean {
  const { installed, listed, needsRestart } = machine
  return installed?.build !== listed.package.build || (needsRestart && releaseOf(machine) !== listed.package.release)
}

export function renewsExpired({ machine, setup }: MachineChange): boolean {
  const differs = (name: 'TLS_CERT' | 'TLS_CA') => machine.secrets.files[name] !== setup.secrets.files[name]
  return (
    machine.node?.hasExpiredCertificate === true && (differs('TLS_CERT') || differs('TLS_CA') || machine.needsRestart)
  )
}

/** The path or the query of a listener's URL may be its key. So the line names those parts, and does not show them. */
function describeChange(name: string, ...values: readonly (string | undefined)[]): string {
  const isListener = name === 'APP_WEBHOOK_URL'
  const shown = values.map((value) =>
    value === undefined ? '(default)' : isListener ? shownListenerUrl(value) : value,
  )
  const [before, after] = values.map((value) => (isListener && value && URL.canParse(value) ? new URL(value) : null))
  const hidden = [before?.pathname !== after?.pathname && 'path', before?.search !== after?.search && 'query']
  const parts = before && after ? hidden.filter(Boolean).join(' and ') : ''
  if (parts !== '' && shown[0] === shown[1]) return `${name}: ${shown[0]} gets another ${parts}`
  return `${name}: ${shown.join(' -> ')}${parts && `, with another ${parts}`}`
}

type Secrets = readonly (string | null | undefined)[]

/** Says how a secret changes, without showing it. */
function difference(name: string, before: Secrets, after: Secrets): string | false {
  const isAdded = after.some((each) => each && !before.includes(each))
  const isRemoved = before.some((each) => each && !after.includes(each))
  if (isAdded && isRemoved) return `${name}: replace it`
  if (isAdded) return `${name}: add ${before.some(Boolean) ? 'a new one' : 'it'}`
  return isRemoved && `${name}: remove ${after.some(Boolean) ? 'the old one' : 'it'}`
}

export function setUpStep(
  { machine, setup, restartFor, others }: MachineChange,
  what: string,
  how: Pick<SetUpAction, 'node'> & Partial<Pick<SetUpAction, 'isJoinOnly' | 'marksRestart'>>,
): PlanStep {
  const awaitsApplication = machine.awaited === 'application' || machine.node?.application === 'answers'
  return {
    on: machine.id,
    what,
    details: machine.setUp === 'none' ? [] : [...restartFor, ...others],
    action: { type: 'set-up', setup, isJoinOnly: false, marksRestart: false, awaitsApplication, ...how },
  }
}

/** A new cluster takes the newest version immediately, so a node of an earlier release might not start. */
export function refuseMixedReleases(file: ClusterFile, machines: readonly WantedMachine[]): void {
  const behind = machines.filter(({ listed }) => listed.package.clusterVersion !== file.package.clusterVersion)
  if (behind.length > 0) refusePlan(`A new cluster needs one release. Remove the \`package\` of ${listNames(behind)}.`)
}

/** Refuses a file with which a node would lose its data or its application, or would not start. */
export function refuseHarmfulChanges(file: ClusterFile, machines: readonly WantedMachine[]): void {
  refuseUnlisted(file, machines)
  const nodes = machines.flatMap(({ node }) => node ?? [])
  const highest = (values: readonly number[]) => values.toSorted((a, b) => a - b).at(-1)
  const clusterVersion = highest(nodes.map((node) => node.clusterVersion))
  const storeBytes = highest(nodes.filter((node) => node.hasLeader).map((node) => node.storeBytes))
  for (const machine of machines) {
    const { id, installed, settings: own, listed, data } = machine
    const { settings, package: deb } = listed
    if (deb.clusterVersion < (clusterVersion ?? (data && installed?.clusterVersion) ?? 0))
      refusePlan(
        `Cannot give ${id} release ${deb.release}: the cluster ${clusterVersion ? 'already uses' : 'may already use'} later formats. Name a later \`package\`.`,
      )
    if (machine.hasOtherServices && installed && isOlder(deb.release, installed.release))
      refusePlan(
        `Other services on ${id} use release ${installed.release}, and share its program. Name that \`package\`.`,
      )
    if (own.NODE_ID === undefined) continue
    const isUnused = machine.setUp === 'unfinished' && machine.files === 'none' && machine.old.length === 0
    for (const [name, byDefault] of Object.entries({ CLUSTER: 'default', DATA_DIR: '' }))
      if (!isUnused && (own[name] ?? byDefault) !== (settings[name] || byDefault))
        refusePlan(
          `Cannot change ${name} of ${id}: the node would not find its data. Write \`${name}: "${own[name] ?? byDefault}"\` in its settings.`,
        )
    for (const name of applicationUrls)
      if (own[name] && own[name] !== 'none' && settings[name] === undefined)
        refusePlan(
          `${id} has ${name}, but the file lacks it or leaves it blank, so that URL would get no more commands. Correct the file. Only if you mean that, write \`${name}: ""\`.`,
        )
    if (hasHooks(own) && settings.APP_WEBHOOK_URL)
      refusePlan('Cannot replace APP_URL with APP_WEBHOOK_URL in one step. Follow docs/webhooks/listeners.md.')
  }
  const limit = ({ defaultStoreBytes }: SeenMachine, text = '') =>
    parseSizeBytes(plainForm('MAX_STORE_BYTES', text, '/')) ?? defaultStoreBytes
  for (const machine of machines) {
    const wanted = limit(machine, machine.listed.settings.MAX_STORE_BYTES)
    // A full store may exceed its limit, so only a limit that falls is refused.
    const before = (machine.data ? [machine] : machines.filter(({ data }) => data)).map((each) =>
      limit(each, each.settings.MAX_STORE_BYTES),
    )
    const falls = before.length > 0 && before.every((bytes) => wanted < bytes)
    if (falls && (storeBytes === undefined ? machine.data !== null : wanted < storeBytes))
      refusePlan(
        `Cannot lower MAX_STORE_BYTES of ${machine.id} to ${formatSize(wanted)}: ${storeBytes === undefined ? "the store's size is unknown without a leader" : `the store holds ${storeBytes} bytes`}. Keep ${formatSize(Number(before[0]))} in the file for now.`,
      )
  }
}

/** What a person has set up by hand must not return to its default only because the file is new. */
function refuseUnlisted(file: ClusterFile, machines: readonly WantedMachine[]): void {
  const byHand = machines.filter(({ setUp }) => setUp === 'by-hand')
  const lacks = byHand.map((machine) => ({ id: machine.id, lines: unlistedSettings(file, machine) }))
  const common = lacks[0]?.lines.filter((line) => lacks.every(({ lines }) => lines.includes(line))) ?? []
  const block = (key: string, lines: readonly string[]) =>
    lines.length === 0 ? [] : [`${key}:`, ...new Set(lines.map((line) => `  ${line}`))]
  const own = lacks.flatMap(({ id, lines }) => {
    const rest = lines.filter((line) => !common.includes(line))
    return block(id, block('settings', rest)).map((line) => `  ${line}`)
  })
  const tokens = byHand
    .flatMap(({ secrets }) => secrets.tokens)
    .filter(({ name }) => !Object.hasOwn({ ...defaultTokens, ...file.tokens }, name))
    .map(({ name, role }) => `${JSON.stringify(name)}: ${role}`)
  const copier = file.afterBackup === null && byHand.find(({ afterBackup }) => afterBackup !== null)
  const logger = file.backupLog === null && byHand.find(({ backupLog }) => backupLog !== 'with-backups')
  const fetch = copier && `ssh ${copier.listed.ssh} sudo cat /etc/raft-sidecar/after-backup > after-backup`
  const yaml = [
    ...(copier ? [`afterBackup: after-backup    # ${fetch}`] : []),
    ...(logger ? [`backupLog: ${logger.backupLog}`] : []),
    ...block('tokens', tokens),
    ...block('settings', common),
    ...(own.length > 0 ? ['machines:', ...own] : []),
  ]
  if (yaml.length > 0)
    refusePlan(`The machines have settings that the file lacks. Add these to the file:\n\n${yaml.join('\n')}`)
}

function unlistedSettings({ name: service }: ClusterFile, { id, listed, settings, secrets }: WantedMachine): string[] {
  const lines: string[] = []
  for (const [name, value] of Object.entries(settings).filter(([name]) => !derivedSettings.includes(name))) {
    if (!isSettingOfFile(name)) {
      const option = /^TLS_|_FILE$/.test(name) ? name : `${name}_FILE`
      const advice = knownNames.includes(name)
        ? `Run \`raft-sidecar-install ${service} ${option}=FILE\` there`
        : `Delete that line, or move it into the unit with \`systemctl edit raft-sidecar@${service}\``
      refusePlan(`${id} has ${name} in /etc/raft-sidecar/${service}.env, which the file cannot hold. ${advice}.`)
    }
    const isListed =
      name === 'CLUSTER' ? listed.settings[name] === value : name in { ...listed.settings, ...listed.files }
    const text = hasPlaceholder(value) ? `   # copy it from /etc/raft-sidecar/${service}.env` : JSON.stringify(value)
    if (!isListed) lines.push(`${name}: ${text}`)
  }
  const paths = {
    TLS_CERT: `${id}.crt`,
    TLS_KEY: `${id}.key`,
    TLS_CA: 'ca.crt',
    APP_HEADERS_FILE: 'app.headers',
    NODE_EXTRA_CA_CERTS: 'app-ca.crt',
  }
  for (const name of fileSettings)
    if (name in secrets.files && !(name in { ...listed.settings, ...listed.files }))
      lines.push(`${name}: ${paths[name]}`)
  return lines
}

/** The file holds the script, but not its tools and keys. Without those, a new machine would copy nothing. */
export function copyNotes({ afterBackup }: ClusterFile, machines: readonly WantedMachine[]): readonly string[] {
  const fresh = machines.filter(({ setUp }) => setUp === 'none')
  if (afterBackup === null || fresh.length === 0) return []
  return [
    `To copy its backups, each new machine (${listNames(fresh)}) needs what your \`afterBackup\` uses. For a backup host, run allow-copies.sh. For a bucket, install age, rclone and rclone's configuration.`,
  ]
}

/** A first backup proves the script that copies it, and `restore --until` needs one. */
export function backupSteps(changes: readonly MachineChange[]): readonly PlanStep[] {
  return changes
    .filter(({ machine, setup }) => machine.backups !== 'current' || machine.afterBackup !== setup.afterBackup)
    .flatMap((change) => backupStep(change, 'take a backup'))
}

/** Returns no step for a machine that cannot give a whole backup now. */
export function backupStep({ machine, setup }: MachineChange, what: string): readonly PlanStep[] {
  const { id, node, backups } = machine
  if (!node?.hasLeader || backups === 'unknown' || (hasHooks(machine.settings) && node.application !== 'answers'))
    return []
  return [{ on: id, what, action: { type: 'back-up', afterBackup: setup.afterBackup } }]
}
