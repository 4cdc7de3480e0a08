// Keeps secrets on their machines, because sudo may log all that passes through the root shell. A filter on the machine
// replaces each secret of a report with a digest, which the planner compares like the secret itself.
//
// A digest is keyed, and encrypted for this one command. So a reader of the log cannot even test guesses of a weak
// password. If the command knows the secret, for example from a file, the planner gets the secret instead. Otherwise it
// gets a placeholder, which `reveal` must replace before a request can leave.

import { createHmac, generateKeyPairSync, privateDecrypt } from 'node:crypto'
import { knownNames } from '../../server/config/settings.ts'
import { derivedSettings, isSettingOfFile, runtimeVariables } from './file.ts'
import type { ServiceReport } from './observe/report.ts'

/** The user, the path and the query of a listener's URL. Its host stays, so that a plan can show it. */
export const partsOfUrl = /(?<=^\w+:\/\/)[^/?]+(?=@)|(?<=^\w+:\/\/[^/?]*\/)[^?]+|(?<=\?).+|^(?!\w+:\/\/).+/gs
/** Certificates are public, but a file may hold a key beside them. */
export const publicFiles: readonly string[] = ['TLS_CERT', 'TLS_CA', 'NODE_EXTRA_CA_CERTS']
const privateKeys = /-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|$)/gs
const placeholders = /<hidden:([0-9a-f]{64})>/g

/** Runs on the machine. Its input is a line of options, and the agent's output. */
export const reportFilter = `try {
  const { createHmac, publicEncrypt } = require('node:crypto')
  const lines = require('node:fs').readFileSync(0, 'utf8').trim().split('\\n')
  const [{ key, openSettings, wanted }, report] = [JSON.parse(lines[0]), JSON.parse(lines.at(-1))]
  const fetched = []
  const hide = (secret) => {
    if (!secret) return secret
    const digest = createHmac('sha256', key).update(secret).digest()
    if (wanted.includes(digest.toString('hex'))) fetched.push(secret)
    return '<sealed:' + publicEncrypt(key, digest).toString('base64') + '>'
  }
  const hideAll = (value) => JSON.parse(JSON.stringify(value), (name, each) => {
    if (typeof each !== 'string' || ['name', 'role', 'unit'].includes(name)) return each
    return ${JSON.stringify(publicFiles)}.includes(name) ? each.replace(${privateKeys}, hide) : hide(each)
  })
  for (const name of ['secrets', 'handedToken', 'applications', 'afterBackup']) report[name] = hideAll(report[name])
  for (const [name, value] of Object.entries(report.settings))
    if (name === 'APP_WEBHOOK_URL') report.settings[name] = value.replace(${partsOfUrl}, hide)
    else if (!openSettings.includes(name) && !${runtimeVariables}.test(name)) report.settings[name] = hide(value)
  console.log(JSON.stringify({ report, fetched }))
} catch {
  // The error might quote the report.
  console.error('Cannot hide the secrets in the report of its agent.')
  process.exitCode = 1
}`

export interface FilteredReport {
  readonly report: ServiceReport
  readonly fetched: readonly string[]
}

export class HiddenSecrets {
  readonly #keys = generateKeyPairSync('rsa', { modulusLength: 2048 })
  readonly #key = String(this.#keys.publicKey.export({ type: 'spki', format: 'pem' }))
  /** The texts that this command knows, by their digest. */
  readonly #known = new Map<string, string>()
  /** The machines that have reported a digest. */
  readonly #holders = new Map<string, Set<string>>()

  /** The filter's first line. It lets only the secrets with the `wanted` digests through. */
  filterOptions(wanted: readonly string[]): string {
    const openSettings = [...knownNames.filter(isSettingOfFile), ...derivedSettings]
    return JSON.stringify({ key: this.#key, openSettings, wanted })
  }

  /** Remembers every text in `value`, so that later reports have it in place of its digest. */
  learn(value: unknown): void {
    mapTexts(value, (text) => {
      for (const each of [text, ...(text.match(partsOfUrl) ?? []), ...(text.match(privateKeys) ?? [])])
        this.#known.set(createHmac('sha256', this.#key).update(each).digest('hex'), each)
      return text
    })
  }

  /** Call this before all machines report again, because a holder may have stopped answering. */
  forgetHolders(): void {
    this.#holders.clear()
  }

  read(machine: string, { report, fetched }: FilteredReport): ServiceReport {
    this.learn(fetched)
    return mapTexts(report, (text) =>
      text.replace(/<sealed:([\w+/=]{344})>/g, (_, sealed) => {
        const digest = privateDecrypt(this.#keys.privateKey, Buffer.from(sealed, 'base64')).toString('hex')
        this.#holders.set(digest, new Set(this.#holders.get(digest)).add(machine))
        return this.#known.get(digest) ?? `<hidden:${digest}>`
      }),
    )
  }

  /**
   * Which digests to fetch from which machine, so that `value` can be revealed. The `receivers` are sent secrets in any
   * case, so a fetch from them keeps the logs of the other machines clean.
   */
  missingIn(value: unknown, receivers: readonly string[]): ReadonlyMap<string, readonly string[]> {
    const missing = new Map<string, readonly string[]>()
    for (const digest of new Set([...JSON.stringify(value).matchAll(placeholders)].map((match) => String(match[1])))) {
      const holders = [...(this.#holders.get(digest) ?? [])].sort()
      const holder = holders.find((id) => receivers.includes(id)) ?? holders[0]
      if (holder && !this.#known.has(digest)) missing.set(holder, [...(missing.get(holder) ?? []), digest])
    }
    return missing
  }

  /** Replaces every placeholder with its secret, or throws. */
  reveal<Value>(value: Value): Value {
    return mapTexts(value, (text) => {
      const revealed = text.replace(placeholders, (placeholder, digest) => this.#known.get(digest) ?? placeholder)
      if (hasPlaceholder(revealed)) throw new Error('A secret has changed on a machine while the command ran.')
      return revealed
    })
  }
}

export function hasPlaceholder(text: string): boolean {
  return text.search(placeholders) >= 0
}

export function withoutPlaceholders(text: string): string {
  return text.replace(placeholders, '***')
}

export function hasPrivateKey(certificates: string): boolean {
  return certificates.search(privateKeys) >= 0 || hasPlaceholder(certificates)
}

function mapTexts<Value>(value: Value, change: (text: string) => string): Value {
  return JSON.parse(JSON.stringify(value), (_, each) => (typeof each === 'string' ? change(each) : each))
}
