// Changes the settings of a service for the installer. The node's parser says which lines set a name, so none
// stays behind because of `export`, quotes or a byte order mark.

import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { readSettingsFile } from '../../server/config/settings-file.ts'

/** Each change is `NAME=VALUE`, or a name to remove. A file that needs no change keeps its time. */
export function changeSettings(path: string, changes: readonly string[]): void {
  const names = changes.map((change) => change.split('=')[0])
  // This encoding keeps every byte of the other lines, because a comment need not be UTF-8.
  const before = readFileSync(path, 'latin1')
  const lines = before.split(/(?<=\n|\r(?!\n))/)
  const missing = new Set(changes.filter((change) => change.includes('=')))
  for (const { name, first, last } of readSettingsFile(path, 'systemd').assignments) {
    if (!names.includes(name) || missing.delete(String(lines[first - 1]).trimEnd())) continue
    lines.fill('', first - 1, last)
  }
  let after = lines.join('')
  for (const line of missing) after += `${/[^\r\n]$/.test(after) ? '\n' : ''}${line}\n`
  if (after === before) return
  writeFileSync(`${path}.new`, after, { encoding: 'latin1', mode: 0o644, flush: true })
  renameSync(`${path}.new`, path)
}
