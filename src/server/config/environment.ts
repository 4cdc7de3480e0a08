// Reads the variables from the environment and a `.env` file (the environment wins), and secrets from files. An empty
// variable counts as not set, as in a copy of .env.example.

import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { exitCodes, FatalError, hasCode, messageOf } from '../base/errors.ts'
import { resembledSetting } from './misspelled.ts'
import type { SettingProblems } from './problems.ts'
import { roles } from './roles.ts'
import { knownNames, type SettingName, secretNames } from './settings.ts'
import { readSettingsFile, type SettingsFile } from './settings-file.ts'
import { decodeText, hashComment } from './text.ts'
import { checkMeaning, checkSecret, plainForm } from './written-forms.ts'

export type Environment = Readonly<Record<string, string | undefined>>

const maxFileBytes = 65_536

/**
 * The variables that are set. Those of the environment win over those in `.env`. Throws FatalError when a file of
 * settings exists but cannot be read, or is ambiguous.
 */
export function readEnvironment(env: Environment, workingDirectory: string, problems: SettingProblems): Environment {
  const dotenv = readDotenv(join(workingDirectory, '.env'))
  const files = [dotenv, ...readServiceFile(env)]
  const merged: Environment = Object.fromEntries(
    [...files.map(({ variables }) => variables), env].flatMap((one) => Object.entries(one)),
  )
  for (const { path, variables, lines, ignoredLines } of files) {
    for (const [name, line] of lines)
      if (isOurs(name) && merged[name] && merged[name] === variables[name])
        problems.found(name, `line ${line} of ${path}`)
    // This is only a warning, because the line may be meant for the application.
    if (variables.NODE_EXTRA_CA_CERTS && !env.NODE_EXTRA_CA_CERTS)
      problems.warn(
        `NODE_EXTRA_CA_CERTS in line ${lines.get('NODE_EXTRA_CA_CERTS')} of ${path} has no effect, because Node.js reads it only when the process starts: set it in the environment, or give it to raft-sidecar-install`,
      )
    for (const line of ignoredLines) problems.warn(`Line ${line} of ${path} is ignored, because it is not NAME=VALUE`)
  }
  warnOfFramework(dotenv, env, problems)
  const given: Record<string, string> = {}
  for (const [name, written = ''] of Object.entries(merged)) {
    const value = isOurs(name) ? plainForm(name, written, workingDirectory) : written
    if (value !== '') given[name] = value
  }
  // Ignoring API_TOKENS would leave the API open, although the operator meant to require tokens.
  if (given.API_TOKENS !== undefined && given.API_TOKENS_FILE === undefined && isTokenLine(given.API_TOKENS))
    problems.add('API_TOKENS', undefined, 'is not a setting: write the tokens into a file, and set API_TOKENS_FILE')
  for (const name of Object.keys(given)) {
    const meant = knownNames.includes(name) ? null : resembledSetting(name)
    if (meant !== null && given[meant] === undefined) problems.warn(`${name} is not a setting: did you mean ${meant}?`)
  }
  return given
}

/** Whether this variable is meant for raft-sidecar. That includes API_TOKENS, a likely mistake for API_TOKENS_FILE. */
function isOurs(name: string): boolean {
  return knownNames.includes(name) || name === 'API_TOKENS'
}

/**
 * Warns when settings come from a `.env` that seems to belong to Laravel or Symfony, which use some of the same names.
 * The values still apply, because that may be intended.
 */
function warnOfFramework({ path, variables }: SettingsFile, env: Environment, problems: SettingProblems): void {
  if (!['APP_NAME', 'APP_ENV', 'APP_KEY'].some((name) => name in variables)) return
  const taken = ['APP_URL', 'APP_SECRET', 'LOG_LEVEL'].filter((name) => variables[name] && env[name] === undefined)
  if (taken.length === 0) return
  problems.warn(
    `The node takes ${taken.join(' and ')} from ${path}, which seems to belong to your application. To prevent that, start the node with ${taken.map((name) => `${name}=`).join(' ')} in its environment`,
  )
}

/** Whether the text looks like a line of our tokens file. Another program may also use the name API_TOKENS. */
function isTokenLine(text: string): boolean {
  return roles.some((role) => text.includes(` ${role} `))
}

/** Returns the variables with the secrets among `names`. Throws if one of `names` is ambiguous or unreadable. */
export function withSecrets(
  names: readonly string[],
  given: Environment,
  workingDirectory: string,
  problems: SettingProblems,
): Environment {
  const data: Record<string, string | undefined> = { ...given }
  for (const [name, value = ''] of Object.entries(given)) {
    const isRead = knownNames.includes(name) && (names.includes(name) || names.includes(name.replace(/_FILE$/, '')))
    if (isRead) checkMeaning(name, value, workingDirectory, problems)
  }
  for (const name of secretNames) {
    if (!names.includes(name)) continue
    data[name] = readSecret(name, given, workingDirectory, problems)
    checkSecret(name, data[name] ?? '', problems)
  }
  problems.throwIfAny()
  return data
}

/** Reads a `.env` file. A missing file counts as empty, and an unreadable file throws FatalError. */
function readDotenv(path: string): SettingsFile {
  try {
    return readSettingsFile(path, 'dotenv')
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return { path, variables: {}, lines: new Map(), assignments: [], ignoredLines: [] }
    if (error instanceof FatalError) throw error
    const reason = messageOf(error)
    throw new FatalError(
      exitCodes.configuration,
      `Cannot read the settings in ${path}: ${reason}. Make the file readable, or remove it`,
    )
  }
}

/** Reads the service's settings file directly, because systemd drops the lines that it does not understand. */
function readServiceFile({ SETTINGS_FILE: path }: Environment): readonly SettingsFile[] {
  if (!path) return []
  try {
    return [readSettingsFile(path, 'systemd')]
  } catch (error) {
    // Ignore an unreadable file: perhaps only systemd may read it, and systemd has already passed on its variables.
    if (error instanceof FatalError) throw error
    return []
  }
}

/** The file that holds this secret. Null when the secret is given directly, or not at all. */
export function secretFile(name: SettingName, given: Environment, workingDirectory: string): string | null {
  if (given[name] !== undefined) return null
  const path = given[`${name}_FILE`]
  if (path !== undefined) return resolve(workingDirectory, path)
  const directory = given.CREDENTIALS_DIRECTORY
  return directory === undefined ? null : join(directory, name)
}

/** Returns a secret from its variable, from the file in NAME_FILE, or from systemd's credentials directory. */
function readSecret(
  name: SettingName,
  given: Environment,
  workingDirectory: string,
  problems: SettingProblems,
): string | undefined {
  const fileVariable = `${name}_FILE`
  const path = given[fileVariable]
  if (given[name] !== undefined && path !== undefined) {
    problems.add(fileVariable, path, `is set together with ${name}: keep one of them`)
    return undefined
  }
  if (given[name] !== undefined) return given[name]
  const file = secretFile(name, given, workingDirectory)
  if (file === null) return undefined
  const content = readSecretFile(file)
  if (typeof content === 'string') {
    problems.found(name, file)
    return content
  }
  if (path !== undefined) {
    problems.add(
      fileVariable,
      path,
      `${content.problem}: give the path of a file that holds the secret and that this user may read`,
    )
    return undefined
  }
  if (!content.absent)
    problems.add(
      'CREDENTIALS_DIRECTORY',
      given.CREDENTIALS_DIRECTORY,
      `holds ${name}, which ${content.problem}: correct the credential`,
    )
  return undefined
}

/** Returns the secret in this file, or the problem with the file. `absent`: the file does not exist. */
function readSecretFile(path: string): string | { readonly problem: string; readonly absent: boolean } {
  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : 'an unknown error'
    return { problem: `cannot be read (${code})`, absent: hasCode(error, 'ENOENT') }
  }
  if (bytes.length > maxFileBytes) return { problem: 'is larger than 64 KiB', absent: false }
  // Editors and shells add spaces and line breaks. No secret begins or ends with one.
  const secret = decodeText(bytes, path, hashComment).trim()
  return secret === '' ? { problem: 'is empty', absent: false } : secret
}

/** Returns the options with which Node.js was started. If an option appears twice, the later value takes effect. */
export function nodeOptions(): string {
  return [process.env.NODE_OPTIONS, ...process.execArgv].join(' ')
}

/** The environment for another program, such as `ssh`. */
export function environmentWith(added: Environment = {}): Environment {
  return { ...process.env, ...added }
}
