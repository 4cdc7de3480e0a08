// Checks the settings of a service as its node will, so that a wrong value never stops a running node.

import { fileURLToPath } from 'node:url'
import { loadConfig, newPeerSecret } from '../../server/config/config.ts'
import { readCredentials } from '../../server/sidecar/peer-credentials.ts'
import type { SettingValues } from './file.ts'

/** Rejects with FatalError. Placeholders stand for the secrets, which a service gets from systemd. */
export async function checkServiceSettings(
  settings: SettingValues,
  { hasTokens, readsCertificates = false }: { readonly hasTokens: boolean; readonly readsCertificates?: boolean },
): Promise<void> {
  const env = {
    ...(!settings.TLS_CERT && { PEER_SECRET: newPeerSecret() }),
    ...(hasTokens && { API_TOKENS_FILE: 'tokens' }),
    // Such a path may exist only inside the service.
    ...Object.fromEntries(Object.entries(settings).filter(([name]) => !name.endsWith('_FILE'))),
  }
  // The program's own directory has no `.env` that could add settings.
  const { peerCredentials, nodeId } = loadConfig(env, fileURLToPath(new URL('.', import.meta.url)))
  if (readsCertificates && peerCredentials) await readCredentials(peerCredentials, nodeId)
}
