// Turns the bytes of a user's file into text. It guesses no encoding, because a wrong guess would silently change a
// path or a secret.

import { exitCodes, FatalError } from '../base/errors.ts'

const utf8 = new TextDecoder('utf-8', { fatal: true })

/** A comment in a file of tokens or headers. */
export const hashComment = /#.*/

/**
 * Returns the text without its byte order mark, and with its line ends as they are. Throws FatalError `configuration`
 * with the name of the file and the cause, but with none of its content.
 *
 * `comment` matches the part of a line that may hold any bytes. There, a byte that is not UTF-8 becomes U+FFFD.
 */
export function decodeText(bytes: Uint8Array, file: string, comment?: RegExp): string {
  const text = strictText(bytes)
  if (text !== null) return text
  const refusal = (cause: string) =>
    new FatalError(exitCodes.configuration, `${file} is not UTF-8 text: ${cause}. Save it as UTF-8`)
  // Latin-1 has one character for each byte, so the lines keep their bytes.
  const raw = Buffer.from(bytes).toString('latin1')
  // The `>` of Windows PowerShell writes UTF-16.
  if (/^(?:\xff\xfe|\xfe\xff)/.test(raw)) throw refusal('it is UTF-16')
  for (const [at, line] of raw.split(/\r\n?|\n/).entries()) {
    const content = comment === undefined ? line : line.replace(comment, '')
    if (strictText(Buffer.from(content, 'latin1')) !== null) continue
    const found = content.includes('\0') ? 'a zero byte, as UTF-16 has' : 'a byte of another encoding, such as Latin-1'
    throw refusal(`line ${at + 1} has ${found}`)
  }
  return new TextDecoder().decode(bytes)
}

/** Null unless the bytes are UTF-8 text. Zero bytes are valid, but they are the sign of UTF-16 without its mark. */
function strictText(bytes: Uint8Array): string | null {
  try {
    return bytes.includes(0) ? null : utf8.decode(bytes)
  } catch {
    return null
  }
}
