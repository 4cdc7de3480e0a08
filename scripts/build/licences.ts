// Collects the licences of the packages whose code is in a bundle. The build fails when a package has no licence text,
// or a licence that requires more than passing on its text.

import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { BundledPackage } from './bundled-packages.ts'
import { project } from './compile.ts'

const permissive = ['MIT', 'ISC', 'BSD-2-Clause', 'BSD-3-Clause', 'Apache-2.0', 'BlueOak-1.0.0', '0BSD']

/** Packages without a licence text. Their package.json names the MIT licence and the author. */
const authors: Readonly<Record<string, string>> = { 'abstract-logging': 'James Sumners' }

export async function licencesOf(packages: readonly BundledPackage[]): Promise<string> {
  const texts = await Promise.all(packages.map(licenceOf))
  return `raft-sidecar contains code of these packages.\n${texts.join('')}`
}

async function licenceOf({ name, version, license, path }: BundledPackage): Promise<string> {
  if (!permissive.includes(license)) {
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
