// Settings with which the command line finds the API of a sidecar on this machine. The sidecar uses the same variables.

import { accessSync, constants, existsSync, readdirSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join, resolve } from 'node:path'
import { exitCodes, FatalError, messageOf } from '../base/errors.ts'
import { type Address, formatAddress, parseListen } from './address.ts'
import { type Environment, readEnvironment, withSecrets } from './environment.ts'
import { SettingProblems } from './problems.ts'
import { type SettingName, settings, wanted } from './settings.ts'
import { readSettingsFile } from './settings-file.ts'
import { readTokens, strongestToken } from './tokens.ts'
import { workingDirectoryOfProcess } from './working-directory.ts'

export interface ClientConfig {
  /** http://host:port, or unix:/path. */
  readonly api: string
  readonly apiToken: string | null
  /**
   * The only node that may answer, for a service: when it did not start, another one may listen at its address.
   * Undefined where the file of the service does not say it, because a drop-in may.
   */
  readonly node?: { readonly cluster: string | undefined; readonly id: string | undefined }
}

const clientSettings = ['API_LISTEN', 'API_TOKEN', 'API_TOKENS_FILE'] as const

/** Throws FatalError `configuration`, like loadConfig. */
export function loadClientConfig(
  env: Environment = process.env,
  workingDirectory = workingDirectoryOfProcess(),
): ClientConfig {
  const problems = new SettingProblems()
  const variables = readEnvironment(env, workingDirectory, problems)
  const given = checkTexts(withSecrets(clientSettings, variables, workingDirectory, problems), problems)
  const listen = parseListen(given.API_LISTEN ?? '')
  if (listen === null) {
    problems.add('API_LISTEN', given.API_LISTEN, `is invalid: ${wanted('API_LISTEN')}`)
    throw problems.error()
  }
  const api = listen.kind === 'unix' ? `unix:${listen.path}` : `http://${formatAddress(dialable(listen))}`
  const file = given.API_TOKENS_FILE && resolve(workingDirectory, given.API_TOKENS_FILE)
  return Object.freeze({ api, apiToken: given.API_TOKEN ?? (file ? tokenIn(file) : null) })
}

/**
 * Checks the three settings against their schemas, and fills in their defaults. Loading the node's validator for that
 * would take longer than most commands do.
 */
function checkTexts(given: Environment, problems: SettingProblems): Environment {
  const entries = clientSettings.map((name) => {
    const schema = settings.properties[name]
    const { pattern = '', maxLength = Number.POSITIVE_INFINITY } = schema
    const value = given[name] ?? schema.default
    if (value !== undefined && (value.length > maxLength || !new RegExp(pattern, 'u').test(value)))
      problems.add(name, value, `is invalid: ${wanted(name)}`)
    return [name, value]
  })
  problems.throwIfAny()
  return Object.fromEntries(entries)
}

/** The addresses that the clients use by default, such as `http://a:4001,http://b:4001`. Null when it is not set. */
export function sidecarUrl(env: Environment = process.env): string | null {
  return env.RAFT_SIDECAR_URL?.trim() || null
}

/** A user that may read the tokens of a node may use them. Null for other users. */
function tokenIn(file: string): string | null {
  try {
    accessSync(file, constants.R_OK)
  } catch {
    return null
  }
  return strongestToken(readTokens(file))
}

export const instanceDirectory = '/etc/raft-sidecar'

/** Like `loadClientConfig`, for the service raft-sidecar@NAME. Without its tokens, the one of `env` counts. */
export function loadInstanceConfig(
  name: string,
  directory = instanceDirectory,
  env: Environment = process.env,
): ClientConfig {
  const given = readInstance(name, directory)
  const token =
    given.API_TOKEN || given.API_TOKEN_FILE ? {} : credentialFile('API_TOKEN', join(directory, `${name}.token`))
  const node = { cluster: given.CLUSTER || undefined, id: given.NODE_ID || undefined }
  const tokens = { API_TOKENS_FILE: given.API_TOKENS_FILE || join(directory, 'private', name, 'tokens') }
  const { api, apiToken } = loadClientConfig({ ...given, ...token, ...tokens }, directory)
  if (apiToken !== null) return { api, apiToken, node }
  const { API_TOKEN, API_TOKEN_FILE, CREDENTIALS_DIRECTORY } = env
  return {
    api,
    apiToken: loadClientConfig({ API_TOKEN, API_TOKEN_FILE, CREDENTIALS_DIRECTORY }, directory).apiToken,
    node,
  }
}

/**
 * The token of the service of this machine that listens at `api`, so that root needs no --instance. Null when there is
 * no such service, or when this user may not read its tokens. A token never goes to another address.
 */
export function tokenOfServiceAt(api: string, directory = instanceDirectory): string | null {
  const uniform = (url: string) => url.replace('//localhost:', '//127.0.0.1:').replace(/\/+$/, '')
  const services = orNull(() => readdirSync(join(directory, 'private'))) ?? []
  // One service with wrong settings must not keep the command line from the others.
  const configs = services.map((name) => orNull(() => loadInstanceConfig(name, directory, {})))
  return configs.find((config) => config !== null && uniform(config.api) === uniform(api))?.apiToken ?? null
}

function orNull<T>(read: () => T): T | null {
  try {
    return read()
  } catch {
    return null
  }
}

/** Sets the file of a secret that systemd passes to the service, if it exists. */
export function credentialFile(name: SettingName, path: string): Environment {
  return existsSync(path) ? { [`${name}_FILE`]: path } : {}
}

/**
 * Reads the settings of the service raft-sidecar@NAME where its unit reads them. Throws FatalError when this user may
 * not read them.
 */
export function readInstance(name: string, directory: string): Environment {
  try {
    const { path, variables } = readSettingsFile(join(directory, `${name}.env`), 'systemd')
    // The unit sets this too. With it, an error names the line of a setting.
    return { ...variables, SETTINGS_FILE: path }
  } catch (error) {
    if (error instanceof FatalError) throw error
    const reason = messageOf(error)
    throw new FatalError(
      exitCodes.configuration,
      `Cannot read the settings of instance ${name}: ${reason}. Run the command as root, or give --api and --token-file.`,
    )
  }
}

/** No client can connect to a wildcard address, so this returns a loopback address. */
function dialable({ host, port }: Address): Address {
  if (host === '0.0.0.0') return { host: '127.0.0.1', port }
  if (host === '::') return { host: hasIPv6Loopback() ? '::1' : '127.0.0.1', port }
  return { host, port }
}

/** Containers often have none. A listener at `[::]` accepts IPv4, too. */
function hasIPv6Loopback(): boolean {
  const addresses = Object.values(orNull(networkInterfaces) ?? {}).flat()
  return addresses.some((each) => each?.address === '::1')
}
