// Every variable that this version reads, with its default. `description` says what a valid value is, and ends the
// message about an invalid one. A test compares `.env.example` with this list. The schemas are plain JSON Schema,
// because every command of the command line loads this file, and a library that builds them is slow to load.

import { peerSecretPattern } from './peer-secret.ts'

const size = '^[1-9][0-9]{0,11}(B|KiB|MiB|GiB)?$'
const sizeDescription = 'a size such as 65536, 64KiB, 16MiB or 1GiB'

/** Base64 of 24 to 64 bytes, with padding. */
const secret = 'whsec_(?:(?:[A-Za-z0-9+/]{4}){8,21}(?:[A-Za-z0-9+/]{2}==)?|(?:[A-Za-z0-9+/]{4}){8,20}[A-Za-z0-9+/]{3}=)'

interface TextRules {
  readonly description: string
  readonly pattern?: string
  readonly minLength?: number
  readonly maxLength?: number
  readonly default?: string
}

function string<Rules extends TextRules>(rules: Rules): Rules & TextRules & { readonly type: 'string' } {
  return { type: 'string', ...rules }
}

function count(minimum: number, maximum: number, byDefault: number, what = 'a whole number') {
  const description = `${what} from ${minimum} to ${maximum}`
  return { type: 'integer', minimum, maximum, default: byDefault, description } as const
}

function milliseconds(minimum: number, maximum: number, byDefault: number) {
  return count(minimum, maximum, byDefault, 'a whole number of ms')
}

function sizeBytes(byDefault: string) {
  return string({ pattern: size, default: byDefault, description: sizeDescription })
}

function choice<const T extends string>(values: readonly T[], byDefault: NoInfer<T>) {
  return { type: 'string', enum: values, default: byDefault, description: `one of ${values.join(', ')}` } as const
}

function text(description: string) {
  return string({ minLength: 1, maxLength: 4096, description })
}

/**
 * `docker run --env-file` passes on quotes and comments as a part of the value. The data would then be in a new
 * directory that no volume holds.
 */
function path(what: string) {
  const pattern = '^(?!["\'`\u2018-\u201f])(?!.*\\s[#;])[^\\n]+$'
  return string({ pattern, maxLength: 4096, description: `the path of ${what}, without quotes or a comment` })
}

const properties = {
  NODE_ID: string({
    pattern: '^[A-Za-z0-9._-]{1,64}$',
    description: 'the id of this node: 1 to 64 letters, digits, dots, underscores or hyphens',
  }),
  CLUSTER: string({
    pattern: '^[A-Za-z0-9._-]{1,64}$',
    default: 'default',
    description: '1 to 64 letters, digits, dots, underscores or hyphens',
  }),
  MEMBERS: text('the members, such as n1=10.0.0.1:4000,n2=10.0.0.2:4000,n3=10.0.0.3:4000'),
  JOIN: text('addresses of nodes in the cluster to join, such as 10.0.0.1:4000,10.0.0.2:4000'),
  ZONE: string({
    pattern: '^[A-Za-z0-9._:/-]{1,64}$',
    description: 'the zone, rack or host of this node: 1 to 64 letters, digits, or any of . _ : / -',
  }),
  LEADER_PRIORITY: count(0, 100, 1),
  LEAVE_ON_STOP: choice(['true', 'false'], 'false'),
  STOP_GRACE_MS: milliseconds(0, 86_400_000, 28_000),
  PEER_LISTEN: text('an address such as 0.0.0.0:4000 or [::]:4000'),
  PEER_SECRET: string({
    maxLength: 4096,
    pattern: peerSecretPattern,
    description: 'what `raft-sidecar secret` prints, or two of these while the first one replaces the second',
  }),
  PEER_INSECURE: choice(['true', 'false'], 'false'),
  TLS_CERT: path('a PEM file'),
  TLS_KEY: path('a PEM file'),
  TLS_CA: path('a PEM file'),
  DATA_DIR: path('a directory'),
  API_LISTEN: string({
    minLength: 1,
    maxLength: 4096,
    default: '127.0.0.1:4001',
    description: 'an address such as 127.0.0.1:4001, or unix:/path/of/socket',
  }),
  API_TOKEN: string({
    pattern: '^[\\x21-\\x7e]{16,512}$',
    description: '16 to 512 visible ASCII characters without spaces',
  }),
  API_TOKENS_FILE: path('a file with a line NAME ROLE TOKEN for each token'),
  STATUS_LISTEN: text('an address such as 0.0.0.0:4002'),
  APP_URL: text('a URL such as http://127.0.0.1:8080/raft, without a password or a query'),
  APP_WEBHOOK_URL: text('a URL such as http://127.0.0.1:8080/webhook, without a space, a password or a #'),
  APP_WEBHOOK_PROBE: choice(['auto', 'true', 'false'], 'auto'),
  APP_SECRET: string({
    maxLength: 4096,
    pattern: `^${secret}(?:[\\s,]+${secret})?$`,
    description:
      'whsec_ and the base64 of 24 to 64 bytes, or two of them, separated by a space, while one replaces the other',
  }),
  APP_HEADERS: string({
    maxLength: 8192,
    description: 'headers such as Host: shop.example, X-Forwarded-Proto: https, in at most 8192 characters',
  }),
  APP_HEALTH: string({
    maxLength: 4096,
    pattern: "^/(?!/)[A-Za-z0-9/._~!$&'()*+,;=:@%?-]*$",
    description: 'a path on the host of APP_URL or APP_WEBHOOK_URL, such as /healthz',
  }),
  ADVERTISE_APP_URL: text('a URL such as http://10.0.0.1:8080, without a password or a query'),
  ELECTION_TIMEOUT_MIN_MS: milliseconds(20, 600_000, 1000),
  ELECTION_TIMEOUT_MAX_MS: milliseconds(20, 600_000, 2000),
  HEARTBEAT_INTERVAL_MS: milliseconds(5, 300_000, 300),
  LEASE_READS: choice(['true', 'false'], 'false'),
  MAX_CLOCK_DRIFT_PPM: count(1, 200_000, 100_000),
  RPC_TIMEOUT_MS: milliseconds(10, 600_000, 5000),
  BOOT_WAIT_MS: milliseconds(0, 3_600_000, 30_000),
  SEGMENT_BYTES: sizeBytes('16MiB'),
  SNAPSHOT_THRESHOLD: count(1, 1_000_000_000, 5000),
  MAX_LOG_ENTRIES: count(0, 1_000_000_000, 10_000),
  SNAPSHOT_SEND_RATE: sizeBytes('64MiB'),
  COMPARE_STORES_MS: milliseconds(100, 86_400_000, 300_000),
  COMPARE_APPLICATIONS: choice(['true', 'false'], 'true'),
  DISK_RESERVE_BYTES: string({
    pattern: `^0$|${size}`,
    default: '64MiB',
    description: 'a size such as 64MiB, or 0 for none',
  }),
  PAST_LOG_BYTES: string({
    pattern: `^0$|${size}`,
    default: '1GiB',
    description: 'a size such as 1GiB, or 0 for none',
  }),
  MAX_COMMAND_BYTES: sizeBytes('1MiB'),
  MAX_PENDING_PROPOSALS: count(1, 1_000_000, 20_000),
  MAX_PENDING_BYTES: sizeBytes('64MiB'),
  MAX_IDEMPOTENCY_KEYS: count(1, 10_000_000, 250_000),
  /** Its default depends on the heap. */
  MAX_STORE_BYTES: string({ pattern: size, description: sizeDescription }),
  APPLY_BATCH_COMMANDS: count(1, 100_000, 1000),
  APPLY_BATCH_BYTES: sizeBytes('1MiB'),
  MAX_INFLIGHT_APPENDS: count(1, 256, 2),
  APP_TIMEOUT_MS: milliseconds(10, 3_600_000, 30_000),
  LOG_LEVEL: choice(['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'], 'info'),
}

export const settings = { type: 'object', properties, required: ['NODE_ID'] } as const

export type SettingName = keyof typeof properties

/** The type of a setting's value. It is undefined if the setting is neither given nor has a default. */
type ValueOf<Schema> = Schema extends { readonly type: 'integer' }
  ? number
  : Schema extends { readonly enum: readonly (infer Choice)[] }
    ? Choice
    : Schema extends { readonly default: string }
      ? string
      : string | undefined

export type Settings = { readonly [Name in SettingName]: ValueOf<(typeof properties)[Name]> } & {
  readonly NODE_ID: string
}

/**
 * Every member should have the same values. Otherwise one node starts elections while the others still wait, or clients
 * get other answers after a change of the leader.
 */
export const sharedSettings = [
  'ELECTION_TIMEOUT_MIN_MS',
  'ELECTION_TIMEOUT_MAX_MS',
  'HEARTBEAT_INTERVAL_MS',
  'LEASE_READS',
  'MAX_CLOCK_DRIFT_PPM',
  'MAX_COMMAND_BYTES',
  'MAX_IDEMPOTENCY_KEYS',
  'MAX_STORE_BYTES',
  'COMPARE_APPLICATIONS',
] as const satisfies readonly SettingName[]

type CamelCase<Name extends string> = Name extends `${infer First}_${infer Rest}`
  ? `${Lowercase<First>}${Capitalize<CamelCase<Rest>>}`
  : Lowercase<Name>

/** The settings that are numbers, under the names that the code uses: MAX_LOG_ENTRIES is maxLogEntries. */
export type NumberSettings = {
  readonly [Name in SettingName as Settings[Name] extends number ? CamelCase<Name> : never]: number
}

export function numbersOf(given: Settings): NumberSettings {
  const numbers = Object.entries(given).filter(([, value]) => typeof value === 'number')
  const camelCase = (name: string) => name.toLowerCase().replace(/_./g, (found) => found.slice(1).toUpperCase())
  return Object.fromEntries(numbers.map(([name, value]) => [camelCase(name), value])) as NumberSettings
}

/** Says what a valid value is. It ends an error message. */
export function wanted(name: string): string {
  return `give ${properties[name as SettingName]?.description ?? 'another value'}`
}

/**
 * Each may also be given as NAME_FILE, or as a file of that name in $CREDENTIALS_DIRECTORY. The values are never
 * printed.
 */
export const secretNames: readonly SettingName[] = ['API_TOKEN', 'APP_SECRET', 'APP_HEADERS', 'PEER_SECRET']

/** Every variable that sets something. */
export const knownNames: readonly string[] = [
  ...Object.keys(settings.properties),
  ...secretNames.map((name) => `${name}_FILE`),
]
