// The secret with which the nodes of `dev` sign their webhooks. They never send one unsigned.

import { resolve } from 'node:path'
import { drawWebhookSecret } from '../../common/standard-webhooks.ts'
import { findAppSecret } from '../../server/config/app-secret.ts'
import { keptSecret } from './kept-data.ts'

export interface DevSecret {
  readonly value: string
  /** Whether the application cannot have it yet, so that the user must pass it on. */
  readonly mustBeShown: boolean
}

interface SecretOptions {
  readonly hooks?: string | true
  readonly webhook?: string
  readonly data?: string
}

/** Null if the nodes send no webhooks. The directory of `--data` must exist. */
export function chooseSecret({ hooks, webhook, data }: SecretOptions, hasProgram: boolean): DevSecret | null {
  if ((hooks ?? webhook) === undefined) return null
  // A copy gets a new secret in place of that of a real installation. A shared function may run elsewhere.
  const mayRunElsewhere = !hasProgram || webhook?.startsWith('/') === false
  const given = mayRunElsewhere ? findAppSecret(undefined) : undefined
  if (given) return { value: given, mustBeShown: false }
  const drawn = drawWebhookSecret()
  if (hasProgram) return { value: drawn, mustBeShown: false }
  return { value: data === undefined ? drawn : keptSecret(resolve(data), drawn), mustBeShown: true }
}
