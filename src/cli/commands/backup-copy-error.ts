// Turns the error output of a failed copy into the reason that the cluster stores, and that every node shows.

import { limits } from '../../server/store/commands/limits.ts'

/** The words before the quote make STATUS_LISTEN leave it out (server/api/cluster/error-texts.ts). */
const quoted = (text: string) => `Its last error: "${text}"`

/** Returns the end of the output as one line. Credentials go first, because a cut URL would not be recognised. */
export function reasonOfCopy(output: string): string {
  const line = output
    .replace(/\p{Cc}\[[\d;]*[A-Za-z]/gu, '')
    .replace(/[\s\p{Cc}\p{Bidi_Control}]+/gu, ' ')
    .replace(/:\/\/\S*@/g, '://***@')
    .replace(/(:\/\/[^\s?]*\?)[^\s"']+/g, '$1***')
    .replace(/((?:key|secret|token|pass|password)=)\S+/gi, '$1***')
    .replaceAll('"', "'")
    .replaceAll('\\', '/')
    .trim()
  const room = limits.backupFailureLength - quoted('').length
  return quoted(line.length <= room ? line : `…${line.slice(1 - room).replace(/^\p{Surrogate}/u, '')}`)
}
