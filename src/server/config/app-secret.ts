// Finds APP_SECRET and APP_HEADERS for `check-hooks`: in the environment, `.env`, a file or a credential of systemd.

import { join } from 'node:path'
import { type HeaderValues, readAppHeaders } from './app-headers.ts'
import { credentialFile, instanceDirectory, readInstance } from './client-config.ts'
import { type Environment, readEnvironment } from './environment.ts'
import { SettingProblems } from './problems.ts'
import { readSettings } from './validation.ts'
import { workingDirectoryOfProcess } from './working-directory.ts'

/** `instance` is a systemd service. Undefined when there is no secret. */
export function findAppSecret(instance: string | undefined, directory = instanceDirectory): string | undefined {
  if (instance === undefined) return secretIn(process.env, workingDirectoryOfProcess())
  const given = readInstance(instance, directory)
  const hasOwn = given.APP_SECRET || given.APP_SECRET_FILE
  return secretIn(hasOwn ? given : credentialFile('APP_SECRET', join(directory, `${instance}.app-secret`)), directory)
}

export function findAppHeaders(instance: string | undefined, directory = instanceDirectory): HeaderValues {
  if (instance === undefined) return headersIn(process.env, workingDirectoryOfProcess())
  const given = readInstance(instance, directory)
  const hasOwn = given.APP_HEADERS || given.APP_HEADERS_FILE
  return headersIn(
    hasOwn ? given : credentialFile('APP_HEADERS', join(directory, `${instance}.app-headers`)),
    directory,
  )
}

function headersIn(env: Environment, directory: string): HeaderValues {
  const problems = new SettingProblems()
  const given = readEnvironment(env, directory, problems)
  const text = readSettings(['APP_HEADERS'], given, directory, problems).APP_HEADERS
  const headers = readAppHeaders(text, problems)
  problems.throwIfAny()
  return headers
}

function secretIn(env: Environment, directory: string): string | undefined {
  const problems = new SettingProblems()
  const given = readEnvironment(env, directory, problems)
  // Symfony keeps an APP_SECRET of its own in the `.env` of the application.
  const ours = given.APP_SECRET?.includes('whsec_') ? given : { ...given, APP_SECRET: undefined }
  return readSettings(['APP_SECRET'], ours, directory, problems).APP_SECRET
}
