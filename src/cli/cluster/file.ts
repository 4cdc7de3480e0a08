// What cluster.yaml says, once read-file.ts has checked it.

import { parseMembers } from '../../server/config/members.ts'
import type { TokenRole } from '../../server/config/roles.ts'
import { knownNames } from '../../server/config/settings.ts'
import type { Deb } from './deb.ts'

export interface ClusterFile {
  readonly name: string
  readonly package: Deb
  /** The text of the script. */
  readonly afterBackup: string | null
  readonly backupLog: BackupLog | null
  /** Null when the file does not ask for tokens. */
  readonly tokens: Readonly<Record<string, TokenRole>> | null
  readonly machines: readonly ListedMachine[]
  readonly removed: readonly { readonly id: string; readonly ssh: string | null }[]
}

export interface ListedMachine {
  readonly id: string
  readonly ssh: string
  readonly address: string
  readonly package: Deb
  /** Includes NODE_ID, CLUSTER and MEMBERS. An empty value asks for the default on purpose. */
  readonly settings: SettingValues
  /** `content` is null when the operator's computer lacks the file. */
  readonly files: { readonly [Name in FileSetting]?: { readonly path: string; readonly content: string | null } }
}

export type SettingValues = Readonly<Record<string, string>>

export const backupLogs = ['never', 'with-backups', 'every-minute'] as const
export type BackupLog = (typeof backupLogs)[number]

/** The settings that name a file on the operator's computer. */
export const fileSettings = ['TLS_CERT', 'TLS_KEY', 'TLS_CA', 'APP_HEADERS_FILE', 'NODE_EXTRA_CA_CERTS'] as const
export type FileSetting = (typeof fileSettings)[number]
export const certificateSettings: readonly FileSetting[] = ['TLS_CERT', 'TLS_KEY', 'TLS_CA']

/** Without these settings, the application gets no commands. */
export const applicationUrls: readonly string[] = ['APP_URL', 'APP_WEBHOOK_URL']

/** Whether a node with these settings calls hooks. `none` only gives up the state of earlier ones. */
export function hasHooks({ APP_URL }: SettingValues): boolean {
  return Boolean(APP_URL) && APP_URL !== 'none'
}

/** The members that MEMBERS names. Empty if a node would refuse that setting. */
export function foundersIn({ MEMBERS = '', NODE_ID = '' }: SettingValues) {
  const parsed = parseMembers(MEMBERS, NODE_ID)
  return 'members' in parsed ? parsed.members : []
}

/** The list of machines decides these settings. */
export const derivedSettings: readonly string[] = ['NODE_ID', 'MEMBERS', 'JOIN']

export const defaultTokens = { root: 'operator', application: 'application' } as const

export const runtimeVariables = /^(NODE_OPTIONS|NODE_EXTRA_CA_CERTS|TZ|(UV|MALLOC|SSL_CERT)_[A-Z_]+)$/

/** Whether the file may give this setting a plain value. That excludes secrets, and includes variables of Node.js. */
export function isSettingOfFile(name: string): boolean {
  if (derivedSettings.includes(name) || /^(TLS_|API_TOKEN|APP_SECRET|APP_HEADERS|PEER_SECRET)/.test(name)) return false
  return knownNames.includes(name) || runtimeVariables.test(name)
}
