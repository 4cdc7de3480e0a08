// Settings with which the command line finds the API of a sidecar on this machine. The sidecar uses the same variables.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { Type } from 'typebox'
import { exitCodes, FatalError, messageOf } from '../errors.ts'
import { type Address, formatAddress, parseListen } from './address.ts'
import { type Environment, readEnvironment, readSettings } from './environment.ts'
import { Problems } from './problems.ts'
import { type SettingName, settings, wanted } from './settings.ts'
import { readSettingsFile } from './settings-file.ts'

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

const clientSettings = Type.Pick(settings, ['API_LISTEN', 'API_TOKEN'])

/** Throws FatalError `configuration`, like loadConfig. */
export function loadClientConfig(env: Environment = process.env, workingDirectory = process.cwd()): ClientConfig {
  const problems = new Problems()
  const given = readSettings(
    clientSettings,
    readEnvironment(env, workingDirectory, problems),
    workingDirectory,
    problems,
  )
  const listen = parseListen(given.API_LISTEN)
  if (listen === null) {
    problems.add('API_LISTEN', given.API_LISTEN, `is invalid: ${wanted('API_LISTEN')}`)
    throw problems.error()
  }
  const api = listen.kind === 'unix' ? `unix:${listen.path}` : `http://${formatAddress(dialable(listen))}`
  return Object.freeze({ api, apiToken: given.API_TOKEN ?? null })
}

export const instanceDirectory = '/etc/raft-sidecar'

/** Like `loadClientConfig`, for the service raft-sidecar@NAME. */
export function loadInstanceConfig(name: string, directory = instanceDirectory): ClientConfig {
  const given = readInstance(name, directory)
  const token =
    given.API_TOKEN || given.API_TOKEN_FILE ? {} : credentialFile('API_TOKEN', join(directory, `${name}.token`))
  const node = { cluster: given.CLUSTER || undefined, id: given.NODE_ID || undefined }
  return { ...loadClientConfig({ ...given, ...token }, directory), node }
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
    return readSettingsFile(join(directory, `${name}.env`), 'systemd').variables
  } catch (error) {
    if (error instanceof FatalError) throw error
    const reason = messageOf(error)
    throw new FatalError(
      exitCodes.configuration,
      `Cannot read the settings of instance ${name}: ${reason}. Run the command as root, or give --api and --token-file.`,
    )
  }
}

/** No client can connect to a wildcard address, so this returns the loopback address of the same family. */
function dialable({ host, port }: Address): Address {
  if (host === '0.0.0.0') return { host: '127.0.0.1', port }
  if (host === '::') return { host: '::1', port }
  return { host, port }
}
