// The token that systemd hands to a service with `LoadCredential=API_TOKEN:…`.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** Undefined when the process has no such credential. */
export function tokenOfService(): string | undefined {
  const directory = process.env.CREDENTIALS_DIRECTORY
  if (!directory) return undefined
  try {
    const token = readFileSync(join(directory, 'API_TOKEN'), 'utf8').trim()
    // A credential of this name may be meant for another API, and must not make every request invalid.
    return /^[\x21-\x7e]{16,512}$/.test(token) ? token : undefined
  } catch {
    // A node with tokens then says that the token is missing.
    return undefined
  }
}
