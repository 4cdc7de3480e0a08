// What this package says about itself: its version, the Node that it needs, and where the build puts its files.

import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'

// A package can import itself by its name. That works from the source and from the bundles in dist/.
const load = createRequire(import.meta.url)
const manifestFile = load.resolve('raft-sidecar/package.json')
const manifest = load(manifestFile) as { readonly version: string; readonly engines: { readonly node: string } }

export const version = manifest.version
export const packageDirectory = dirname(manifestFile)
export const programFile = join(packageDirectory, 'dist/main.js')
export const dashboardFile = join(packageDirectory, 'dist/dashboard.html')

/** The oldest release of Node.js that works. `engines` has the form `>=N`, which scripts/install.sh also reads. */
export const neededNode = manifest.engines.node.slice('>='.length)

/** Compares releases such as 26.1.0. `localeCompare` could do it, but loads megabytes of data about languages. */
export function isOlder(release: string, other: string): boolean {
  const padded = (text: string) => text.replace(/\d+/g, (digits) => digits.padStart(8, '0'))
  return padded(release) < padded(other)
}
