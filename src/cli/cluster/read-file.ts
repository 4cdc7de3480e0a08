// Reads and checks cluster.yaml and the files that it names, before any machine is asked.

import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { dirname, resolve } from 'node:path'
import { defineScalarTag, FAILSAFE_SCHEMA, load, mergeTag, NOT_RESOLVED } from 'js-yaml'
import { exitCodes, FatalError, hasCode, messageOf } from '../../server/base/errors.ts'
import { formatAddress, parseAddress } from '../../server/config/address.ts'
import { resembledSetting } from '../../server/config/misspelled.ts'
import { roles, type TokenRole } from '../../server/config/roles.ts'
import { knownNames } from '../../server/config/settings.ts'
import { decodeText } from '../../server/config/text.ts'
import { whyNoName } from '../../server/config/tokens.ts'
import { hasUnexpandedVariable, plainForm } from '../../server/config/written-forms.ts'
import { checkServiceSettings } from './check-settings.ts'
import { type Deb, readDeb } from './deb.ts'
import {
  applicationUrls,
  backupLogs,
  type ClusterFile,
  certificateSettings,
  derivedSettings,
  type FileSetting,
  fileSettings,
  isSettingOfFile,
  type ListedMachine,
} from './file.ts'
import { floorRelease, isTooOld } from './floor.ts'

type Mapping = Readonly<Record<string, unknown>>

/** What `status` and `secret` need. They also work while a setting is wrong, or a named file is missing. */
export interface ClusterOutline {
  readonly name: string
  readonly machines: readonly { readonly id: string; readonly ssh: string | null; readonly isRemoved: boolean }[]
  readPackage(): Promise<Deb>
  readRest(): Promise<ClusterFile>
}

const maxTextBytes = 1024 * 1024

/** Every value stays text, so that YAML makes no number of the zone 010. Only a value that is left out becomes null. */
const schema = FAILSAFE_SCHEMA.withTags(
  mergeTag,
  defineScalarTag('tag:yaml.org,2002:null', {
    implicit: true,
    implicitFirstChars: [''],
    resolve: (source) => (source === '' ? null : NOT_RESOLVED),
    identify: () => false,
  }),
)

/** Rejects with a FatalError that names the file and the key, and so do the functions of the result. */
export function readOutline(path: string): Promise<ClusterOutline> {
  const inFile = <T>(read: () => Promise<T>) =>
    read().catch((cause: unknown) => {
      throw new FatalError(exitCodes.configuration, `Cannot use ${path}: ${messageOf(cause)}`, { cause })
    })
  return inFile(async () => {
    const source = (await readPlainText(path)) ?? wrong('it does not exist. Change to its directory, or give --file')
    checkLines(source)
    const keys = ['name', 'package', 'afterBackup', 'backupLog', 'settings', 'tokens', 'machines']
    const top = mapping(load(source, { schema }), 'the file', keys)
    const name = plainName(text(top.name, 'name'))
    const machines = Object.entries(mapping(top.machines, 'machines')).map(([id, value]) => {
      const where = `machines.${plainName(id)}`
      const given = mapping(value, where, ['ssh', 'address', 'settings', 'package', 'removed'])
      const isRemoved = /true|yes/.test(
        oneOf(given.removed === undefined ? 'no' : given.removed, `${where}.removed`, ['true', 'false', 'yes', 'no']),
      )
      const ssh = isRemoved && given.ssh === undefined ? null : text(given.ssh, `${where}.ssh`)
      if (/^-|\s|^[^:]*:\d+$/.test(ssh ?? ''))
        wrong(`give ${where}.ssh as HOST, USER@HOST or ssh://USER@HOST:PORT. Other options belong in ~/.ssh/config`)
      return { id, ssh, isRemoved, given }
    })
    if (machines.every(({ isRemoved }) => isRemoved)) wrong('`machines` must list at least one machine')
    const beside = (file: string) => resolve(dirname(path), file.replace(/^~(?=\/)/, homedir()))
    let deb: Promise<Deb> | undefined
    const readPackage = () => (deb ??= readPackageAt(beside(text(top.package, 'package'))))
    return {
      name,
      machines,
      readPackage: () => inFile(readPackage),
      readRest: () => inFile(async () => readRest({ top, name, machines, beside, deb: await readPackage() })),
    }
  })
}

/** Names the causes that YAML would hide. For example, it takes a no-break space for a part of a key. */
function checkLines(source: string): void {
  for (const [at, line] of source.split('\n').entries()) {
    const content = line.replace(/(?:^| )#.*/, '')
    if (/[\u00a0\u2007\u202f]/.test(content))
      wrong(`line ${at + 1} has a no-break space. Replace it with an ordinary space`)
    if (hasUnexpandedVariable(content))
      wrong(`line ${at + 1} has a variable, which only a shell replaces. Write the value itself`)
  }
}

interface Outlined {
  readonly top: Mapping
  readonly name: string
  readonly machines: readonly (ClusterOutline['machines'][number] & { readonly given: Mapping })[]
  readonly deb: Deb
  beside(file: string): string
}

async function readRest({ top, name, machines: all, deb, beside }: Outlined): Promise<ClusterFile> {
  const wanted = all
    .filter(({ isRemoved }) => !isRemoved)
    .map((machine) => {
      const where = `machines.${machine.id}.address`
      const address = parseAddress(text(machine.given.address, where), 1)
      return {
        ...machine,
        address: formatAddress(address ?? wrong(`give ${where} with a port, such as 10.0.0.1:4000`)),
      }
    })
  const members = wanted.map(({ id, address }) => `${id}=${address}`).sort()
  const machines: ListedMachine[] = []
  for (const { id, ssh, address, given } of wanted) {
    const settings: Record<string, string> = { NODE_ID: id, CLUSTER: name, MEMBERS: members.join() }
    const files: Record<string, NonNullable<ListedMachine['files'][FileSetting]>> = {}
    const written = { ...mapping(top.settings, 'settings'), ...mapping(given.settings, `machines.${id}.settings`) }
    for (const [setting, each] of Object.entries(written)) {
      const value = each === '' || each === null ? '' : text(each, `the setting ${setting}`)
      // A template with an unset variable leaves a blank, so only "" takes an application away.
      if (value === '' && each !== '' && applicationUrls.includes(setting)) continue
      const isOnMachine = setting === 'NODE_EXTRA_CA_CERTS' && value.startsWith('/')
      if (!fileSettings.some((one) => one === setting) || isOnMachine)
        settings[settingName(setting)] = knownNames.includes(setting) ? plainForm(setting, value, '/') : value
      else if (value !== '') files[setting] = { path: beside(value), content: await readPlainText(beside(value)) }
    }
    const paths = Object.fromEntries(certificateSettings.map((each) => [each, files[each]?.path ?? '']))
    await checkServiceSettings(
      { ...settings, ...paths, APP_HEADERS: files.APP_HEADERS_FILE?.content ?? '' },
      { hasTokens: true, readsCertificates: certificateSettings.every((each) => files[each]?.content) },
    ).catch((error: unknown) => wrong(`for ${id}, ${messageOf(error)}`))
    const own =
      given.package === undefined ? deb : await readPackageAt(beside(text(given.package, `machines.${id}.package`)))
    machines.push({ id, ssh: String(ssh), address, package: own, settings, files })
  }
  if (new Set(machines.map(({ files, settings }) => `${'TLS_CERT' in files} ${settings.CLUSTER}`)).size > 1)
    wrong('all machines need the same CLUSTER, and either all or none need TLS_CERT')
  return {
    name,
    package: deb,
    afterBackup: top.afterBackup === undefined ? null : await readScript(beside(text(top.afterBackup, 'afterBackup'))),
    backupLog: top.backupLog === undefined ? null : oneOf(top.backupLog, 'backupLog', backupLogs),
    tokens: top.tokens === undefined ? null : tokenRoles(mapping(top.tokens, 'tokens')),
    machines,
    removed: all.filter(({ isRemoved }) => isRemoved),
  }
}

function settingName(name: string): string {
  if (isSettingOfFile(name)) return name
  if (derivedSettings.includes(name)) wrong(`remove the setting ${name}, which follows from \`machines\``)
  if (name === 'APP_HEADERS') wrong('APP_HEADERS is secret. Write the headers into a file, and set APP_HEADERS_FILE')
  if (knownNames.includes(name))
    wrong(`remove the setting ${name}. The command creates all secrets, or takes existing ones from --secrets`)
  const meant = resembledSetting(name)
  return wrong(`${name} is not a setting. ${meant ? `Did you mean ${meant}?` : 'See docs/reference/settings.md'}`)
}

function tokenRoles(given: Mapping): Record<string, TokenRole> {
  const entries = Object.entries(given).map(([name, role]) => {
    const why = ['secret', 'tokens', 'APP_SECRET'].includes(name) ? 'that name is reserved' : whyNoName(name)
    return why === null ? [name, oneOf(role, `tokens.${name}`, roles)] : wrong(`rename a token in \`tokens\`: ${why}`)
  })
  return Object.fromEntries(entries)
}

async function readPackageAt(path: string): Promise<Deb> {
  const deb = await readDeb(path).catch((error: unknown) =>
    wrong(`cannot read the package ${path}: ${hasCode(error, 'ENOENT') ? 'it does not exist' : messageOf(error)}`),
  )
  if (isTooOld(deb.release)) wrong(`${path} is release ${deb.release}. Name a \`package\` of ${floorRelease} or later`)
  return deb
}

async function readScript(path: string): Promise<string> {
  const script = (await readPlainText(path)) ?? wrong(`the script ${path} does not exist`)
  return script.startsWith('#!') ? script : wrong(`begin the script ${path} with a line such as #!/bin/sh`)
}

/** Reads text with any line ends, without the white space at its end. Null when the file is missing. */
export async function readPlainText(path: string, comment?: RegExp): Promise<string | null> {
  const bytes = await readFile(path).catch((error: unknown) =>
    hasCode(error, 'ENOENT') ? null : wrong(`cannot read ${path}: ${messageOf(error)}`),
  )
  if (bytes === null) return null
  if (bytes.length > maxTextBytes) wrong(`${path} is larger than 1 MiB`)
  return decodeText(bytes, path, comment).replace(/\r\n?/g, '\n').trimEnd()
}

function wrong(problem: string): never {
  throw new FatalError(exitCodes.configuration, problem)
}

function mapping(value: unknown, where: string, keys?: readonly string[]): Mapping {
  if (value === undefined || value === null || value === '') return {}
  if (typeof value !== 'object' || Array.isArray(value))
    return wrong(`write ${where} as lines of \`key: value\`, with a space after each colon and without dashes`)
  const unknown = keys && Object.keys(value).find((key) => !keys.includes(key))
  if (unknown !== undefined) wrong(`${where} has the unknown key "${unknown}". Use ${keys?.join(', ')}`)
  return value as Mapping
}

function text(value: unknown, where: string): string {
  if (value === undefined || value === null || value === '') return wrong(`${where} is missing`)
  if (typeof value !== 'string' || /[\p{Cc}\u201c\u201d]/u.test(value.trim()))
    return wrong(`write ${where} as one line of text, in straight quotes`)
  if (hasUnexpandedVariable(value))
    wrong(`${where} has a variable, which only a shell replaces. Write the value itself`)
  return value.trim()
}

function oneOf<const Word extends string>(value: unknown, where: string, words: readonly Word[]): Word {
  const given = text(value, where).toLowerCase()
  return words.find((word) => word === given) ?? wrong(`${where} must be one of ${words.join(', ')}`)
}

function plainName(name: string): string {
  return /^\w[\w.-]{0,63}$/.test(name) ? name : wrong(`the name "${name}" may have only 64 letters, digits and _ . -`)
}
