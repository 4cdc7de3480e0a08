// The secrets that systemd hands to a service, as with `LoadCredential=API_TOKEN:…`.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** Undefined when the process has no such credential. A node with tokens then says that the token is missing. */
export function tokenOfService(): string | undefined {
  const token = credentialOfService('API_TOKEN') ?? ''
  // A credential of this name may be meant for another API, and must not make every request invalid.
  return /^[\x21-\x7e]{16,512}$/.test(token) ? token : undefined
}

/** Frameworks also use the name APP_SECRET, so only the form of a sidecar's secret counts. */
export function secretOfEnvironment(): string | undefined {
  return [process.env.APP_SECRET?.trim(), credentialOfService('APP_SECRET')].find((text) => text?.startsWith('whsec_'))
}

/** Undefined when the process has no such credential. */
function credentialOfService(name: string): string | undefined {
  const directory = process.env.CREDENTIALS_DIRECTORY
  if (!directory) return undefined
  try {
    return readFileSync(join(directory, name), 'utf8').trim()
  } catch {
    return undefined
  }
}
