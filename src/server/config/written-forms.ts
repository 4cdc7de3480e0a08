// The forms in which people, Windows and shells write a value. A form with one meaning becomes the form of the schema.
// Any other form stays as it is, so that the message about it shows what was written.

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import type { SettingProblems } from './problems.ts'
import { type SettingName, settings } from './settings.ts'

const synonyms: Readonly<Record<string, string>> = {
  1: 'true',
  yes: 'true',
  on: 'true',
  0: 'false',
  no: 'false',
  off: 'false',
  warning: 'warn',
}

/** A variable or a template that a shell, Compose or another tool was meant to replace. */
const placeholders = [
  /\$\{[A-Za-z_]\w*(?::?[-?+=][^}]*)?\}/,
  // A random password may hold these signs too, so they count only as a whole word.
  /(?<![^\s:=])(?:\$[A-Z_][A-Z\d_]*|%[A-Z_][A-Z\d_]*%|\$\(.+\)|\$?\{\{.+\}\})(?![^\s,&])/,
  /^<[\w -]+>$/,
]

/** Drops the spaces and line ends around a value, and accepts words and units in any letter case. */
export function plainForm(name: string, written: string, workingDirectory: string): string {
  const text = written.trim()
  // A node that has its data under the exact name must not start again in an empty directory.
  if (name === 'DATA_DIR' && text !== written && existsSync(resolve(workingDirectory, written))) return written
  const property: { enum?: readonly string[] } = Object(settings.properties[name as SettingName])
  const word = text.toLowerCase()
  if (property.enum !== undefined) return property.enum.find((each) => each === (synonyms[word] ?? word)) ?? text
  // MB and M stay invalid, because they may mean 1000 or 1024 kilobytes.
  const [, digits, prefix] = /^(\d+) *([kmg])ib?$/.exec(word) ?? []
  return prefix !== undefined && /_(?:BYTES|RATE)$/.test(name) ? `${digits}${prefix.toUpperCase()}iB` : text
}

/** Finds values that are valid, but mean something else than they seem to. */
export function checkMeaning(name: string, value: string, workingDirectory: string, problems: SettingProblems): void {
  // Node.js has already decoded the environment, and has put U+FFFD for each byte that is not UTF-8.
  if (value.includes('\ufffd')) problems.add(name, undefined, 'is not UTF-8 text: save the file that sets it as UTF-8')
  // Earlier releases kept their data under that misread name. Without it, the node would start empty.
  const misread = value.replace(/[^ -~]/g, '\ufffd')
  const exists = (path: string) => existsSync(resolve(workingDirectory, path))
  if (name === 'DATA_DIR' && !exists(value) && exists(misread))
    problems.add(name, undefined, `does not exist, but ${misread} does, whose name was misread: rename that directory`)
  // Its query may hold a secret.
  if (name === 'APP_WEBHOOK_URL') checkSecret(name, value, problems)
  const isPath = /^TLS_|_(?:DIR|FILE)$/.test(name)
  if (isPath && /^~|\$[A-Z{]|%[A-Z_]+%/.test(value) && !exists(value))
    problems.add(name, undefined, 'has a ~ or a variable, which only a shell replaces: write the whole path')
  if (/^\d{1,3}\.000$/.test(value) && 'minimum' in Object(settings.properties[name as SettingName]))
    problems.warn(`${name}=${value} counts as ${Number(value)}: write a number without a separator of thousands`)
}

/** Refuses a placeholder, which every reader of the template would know. A comment among headers may have one. */
export function checkSecret(name: string, value: string, problems: SettingProblems): void {
  if (hasUnexpandedVariable(value.replace(/^[ \t]*#.*/gm, '')))
    problems.add(name, undefined, 'has a variable, which only a shell replaces: write the secret itself')
}

export function hasUnexpandedVariable(text: string): boolean {
  return placeholders.some((placeholder) => placeholder.test(text))
}
