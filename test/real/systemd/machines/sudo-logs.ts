// Searches what sudo has logged on a machine for secrets, in each encoding in which they might travel.

import assert from 'node:assert/strict'
import type { Machine } from './machine.ts'

const logs = '/var/log/sudo-io'
const printLogs = `find ${logs} -type f -exec zcat --force {} ';'`

/** The peer secret, APP_SECRET and all tokens of the service `orders`. */
export async function secretsOn(machine: Machine): Promise<readonly string[]> {
  const read = (files: string) => machine.sh(`cd /etc/raft-sidecar && cat ${files}`)
  const tokens = (await read('private/orders/tokens')).match(/token_[\w-]{43}/g) ?? assert.fail('There is no token')
  return [await read('orders.secret'), await read('orders.app-secret'), ...tokens]
}

export async function emptySudoLogs(machine: Machine): Promise<void> {
  await machine.sh(`rm -rf ${logs}`)
}

/** Whether a file of `--backup` has been uploaded. */
export async function hasLoggedBackup(machine: Machine): Promise<boolean> {
  return (await machine.sh(`${printLogs} | grep -acE 'put [0-9]+ backup' || true`)) !== '0'
}

/** An encoder may wrap its lines. */
export async function loggedSecrets(machine: Machine, secrets: readonly string[]): Promise<readonly string[]> {
  const patterns = secrets.flatMap(spellingsOf).map((text) => `-e '${text}'`)
  const text = `${printLogs} | tr -d '\\r\\n'`
  const found = (await machine.sh(`${text} | grep -aoF ${patterns.join(' ')} | sort -u`)).split('\n')
  return secrets.filter((secret) => spellingsOf(secret).some((each) => found.includes(each)))
}

function spellingsOf(secret: string): readonly string[] {
  const hex = Buffer.from(secret).toString('hex')
  // Base64 encodes groups of three bytes. Wherever the secret begins, one of these parts consists of whole groups.
  const groups = [0, 1, 2].map((skipped) => secret.slice(skipped, secret.length - ((secret.length - skipped) % 3)))
  return [secret, hex, hex.toUpperCase(), ...groups.map((part) => Buffer.from(part).toString('base64'))]
}
