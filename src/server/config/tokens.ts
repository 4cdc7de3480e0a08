// The file of API_TOKENS_FILE: a line `NAME ROLE TOKEN` for each token. No message repeats any word of the file,
// because a token may be in any column of a wrong line.

import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { exitCodes, FatalError, messageOf } from '../base/errors.ts'
import { anonymousCaller, apiTokenCaller, roles, type Token, type TokenRole } from './roles.ts'
import { decodeText, hashComment } from './text.ts'
import { hasUnexpandedVariable } from './written-forms.ts'

const prefix = 'token_'
const maxFileLength = 1024 * 1024
const reservedNames = [apiTokenCaller.name, anonymousCaller.name]

/** A line for the file, with a new token. */
export function newTokenLine(name: string, role: TokenRole): string {
  return `${name} ${role} ${prefix}${randomBytes(32).toString('base64url')}`
}

/** Says what is wrong with a name, or returns null. Names are shown in logs, so a token must not pass for one. */
export function whyNoName(name: string): string | null {
  if (name.startsWith(prefix)) return `a name must not begin with ${prefix}, as a token does`
  if (reservedNames.includes(name)) return `the names ${reservedNames.join(' and ')} are reserved`
  return /^[\p{L}\p{N}._@+-]{1,64}$/u.test(name) ? null : 'a name has 1 to 64 letters, digits, or any of . _ @ + -'
}

/** Throws FatalError `configuration` when the file cannot be read or used. */
export function readTokens(path: string): readonly Token[] {
  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    throw unreadableTokens(error)
  }
  return parseTokens(decodeText(bytes, path, hashComment), path)
}

/** The message leaves out the path, because the setting may hold a token by mistake. */
export function unreadableTokens(error: unknown): FatalError {
  const code = error instanceof Error && 'code' in error ? String(error.code) : messageOf(error)
  return new FatalError(
    exitCodes.configuration,
    `Cannot read API_TOKENS_FILE (${code}): give the path of a file that this user may read`,
  )
}

/** Throws FatalError `configuration` with the line and the cause. A name may have several tokens. */
export function parseTokens(text: string, path: string): readonly Token[] {
  const unusable = (why: string) => new FatalError(exitCodes.configuration, `Cannot use the tokens in ${path}: ${why}`)
  if (text.length > maxFileLength) throw unusable('the file is larger than 1 MiB. Give a file that holds only tokens')
  const found = new Map<string, { readonly token: Token; readonly line: number }>()
  for (const [at, content] of text.split(/\r\n?|\n/).entries()) {
    const line = at + 1
    const token = parseLine(content)
    if (token === null) continue
    if (typeof token === 'string') throw unusable(`line ${line} ${token}`)
    const earlier = found.get(token.token)
    if (earlier === undefined) found.set(token.token, { token, line })
    else if (earlier.token.name !== token.name || earlier.token.role !== token.role)
      throw unusable(`line ${line} has the same token as line ${earlier.line}. Give each line its own token`)
  }
  // An empty file must neither open the node nor lock everything out.
  if (found.size === 0) throw unusable('the file has no token. Add what `raft-sidecar token NAME ROLE` prints')
  return [...found.values()].map(({ token }) => token)
}

/** Returns null for a line without a token, and a text for a wrong one. */
function parseLine(content: string): Token | string | null {
  const words = content.trim().split(/\s+/)
  const [name = '', givenRole = '', token = '', more] = words
  if (name === '' || name.startsWith('#')) return null
  if (token === '' || (more !== undefined && !more.startsWith('#')))
    return `has ${words.length === 1 ? 'one word' : `${words.length} words`}. Write NAME ROLE TOKEN, separated by spaces, and # before a comment`
  const role = roles.find((each) => each === givenRole.toLowerCase())
  if (role === undefined)
    return `has no role as its second word. Write NAME ROLE TOKEN, with one of ${roles.join(', ')}`
  const why = whyNoName(name)
  if (why !== null) return `has an invalid name: ${why}`
  if (/^["'`]/.test(token)) return 'has quotes around its token. Remove them'
  if (hasUnexpandedVariable(token)) return 'has a variable, which only a shell replaces. Write the token itself'
  if (!/^[\x21-\x7e]{16,512}$/.test(token))
    return 'has an invalid token. Give 16 to 512 visible ASCII characters, as `raft-sidecar token NAME ROLE` does'
  return { name, role, token }
}

/** The first token of the highest role. During a rotation, that is the one which nodes have known for longer. */
export function strongestToken(tokens: readonly Token[]): string | null {
  return tokens.toSorted((a, b) => roles.indexOf(b.role) - roles.indexOf(a.role))[0]?.token ?? null
}
