// Collects the licences of the packages whose code is in a bundle. The build fails when a package has no licence text,
// or a licence that requires more than passing on its text.

import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Metafile } from 'esbuild'
import { project } from './compile.ts'

const permissive = ['MIT', 'ISC', 'BSD-2-Clause', 'BSD-3-Clause', 'Apache-2.0', 'BlueOak-1.0.0', '0BSD']

/** Packages without a licence text. Their package.json names the MIT licence and the author. */
const authors: Readonly<Record<string, string>> = { 'abstract-logging': 'James Sumners' }

export async function licencesOf(...bundles: readonly Metafile[]): Promise<string> {
  const directories = new Set<string>()
  for (const { inputs } of bundles.flatMap(({ outputs }) => Object.values(outputs))) {
    for (const [file, { bytesInOutput }] of Object.entries(inputs)) {
      const [, directory] = /^(.*node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(file) ?? []
      if (directory !== undefined && bytesInOutput > 0) directories.add(directory)
    }
  }
  const texts = new Set(await Promise.all([...directories].map(licenceOf)))
  return `raft-sidecar contains code of these packages.\n${[...texts].sort().join('')}`
}

async function licenceOf(directory: string): Promise<string> {
  const path = join(project, directory)
  const { name, version, license } = JSON.parse(await readFile(join(path, 'package.json'), 'utf8')) as {
    readonly name: string
    readonly version: string
    readonly license: unknown
  }
  if (typeof license !== 'string' || !permissive.includes(license)) {
    const reason = `its licence ${JSON.stringify(license)} is not one of ${permissive.join(', ')}`
    throw new Error(`Cannot bundle ${name} ${version}: ${reason}. Use another package.`)
  }
  const file = (await readdir(path)).find((entry) => /^licen[cs]e(\.(md|txt))?$/i.test(entry))
  const text = file === undefined ? await mitOf(name) : await readFile(join(path, file), 'utf8')
  return `\n${'-'.repeat(80)}\n${name} ${version} (${license})\n\n${text.trim()}\n`
}

/** The text of this project's own licence, with another author. */
async function mitOf(name: string): Promise<string> {
  const author = authors[name]
  if (author === undefined) throw new Error(`Cannot bundle ${name}: it has no licence text. Use another package.`)
  return (await readFile(join(project, 'LICENSE'), 'utf8')).replace(/^Copyright.*$/m, `Copyright (c) ${author}`)
}
