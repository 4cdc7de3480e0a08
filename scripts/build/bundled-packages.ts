// Finds the packages whose code is in a bundle, in the bundler's own list of its inputs. The licences and the bill of
// materials both come from here, so they agree.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Metafile } from 'esbuild'
import { project } from './compile.ts'

export interface BundledPackage {
  readonly name: string
  readonly version: string
  readonly license: string
  /** The directory in which it is installed. */
  readonly path: string
}

/** Returns each version of a package once, in the order of the names. */
export async function bundledPackages(bundles: readonly Metafile[]): Promise<readonly BundledPackage[]> {
  const paths = new Set<string>()
  for (const { inputs } of bundles.flatMap(({ outputs }) => Object.values(outputs))) {
    for (const [file, { bytesInOutput }] of Object.entries(inputs)) {
      const [, directory] = /^(.*node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(file) ?? []
      if (directory !== undefined && bytesInOutput > 0) paths.add(join(project, directory))
    }
  }
  const packages = new Map<string, BundledPackage>()
  for (const path of paths) {
    const { name, version, license } = JSON.parse(await readFile(join(path, 'package.json'), 'utf8')) as BundledPackage
    packages.set(`${name} ${version}`, { name, version, license, path })
  }
  return [...packages].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, bundled]) => bundled)
}
