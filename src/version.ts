// The version of this program and of the Node that it needs, from its package.json. That file is one folder up both
// from here and from the bundled program.

import { createRequire } from 'node:module'

const { version, engines } = createRequire(import.meta.url)('../package.json') as {
  readonly version: string
  readonly engines: { readonly node: string }
}

/** The oldest release that works, such as 20.18.1. */
const neededNode = engines.node.replace('>=', '')

/** Compares releases such as 20.18.1. `localeCompare` could do it, but loads megabytes of data about languages. */
function isOlder(release: string, other: string): boolean {
  const padded = (text: string) => text.replace(/\d+/g, (digits) => digits.padStart(8, '0'))
  return padded(release) < padded(other)
}

export { isOlder, neededNode, version }
