// Finds the places where a page or an example names the current release. `npm run release` changes exactly these, and
// a test fails for an earlier release in any of them.

import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** All files of these folders are written for users. Elsewhere, only Markdown is. */
const forUsers = /^(docs|systemd|scripts\/containers|src\/python\/examples|test\/apps)\/|\.md$|^\.env\.example$/
const notOurs = ['node_modules', 'dist', '.git']

/** Three numbers that are not part of an IP address. */
const anyVersion = /(?<!\d|\d\.)\d+\.\d+\.\d+(?!\.?\d)/g

/** Returns the text of each page, by its path. The changelog is left out, because it speaks of all releases. */
export function readPages(root: string): ReadonlyMap<string, string> {
  const filesIn = (name: string) =>
    statSync(join(root, name), { throwIfNoEntry: false })?.isDirectory()
      ? readdirSync(join(root, name), { recursive: true, encoding: 'utf8' }).map((file) => join(name, file))
      : [name]
  const pages = readdirSync(root)
    .filter((name) => !notOurs.includes(name) && name !== 'CHANGELOG.md')
    .flatMap(filesIn)
    .filter((path) => forUsers.test(path) && statSync(join(root, path)).isFile())
    .map((path) => [path, readFileSync(join(root, path), 'utf8')] as const)
  // A picture is not a page.
  return new Map(pages.filter(([, text]) => !text.includes('\0')))
}

/**
 * Returns the text with `current` in each place that belongs to the current release. Such a place is the name of one of
 * our packages, or any mention of a release in `known`. A page keeps an earlier release with two numbers ("0.10"), or
 * with words ("since 0.4.0", "0.4.0 or later").
 */
export function withCurrentRelease(text: string, known: readonly string[], current: string): string {
  return text.replace(anyVersion, (named: string, at: number) => {
    const [before, after] = [text.slice(Math.max(0, at - 40), at), text.slice(at + named.length)]
    if (/raft.sidecar([-_@:]|==|\S*@v)$/.test(before)) return current
    const isHistory =
      /\b(since|from|before|until|up to) (release )?$/i.test(before) || /^ (or|and) (later|earlier)\b/.test(after)
    return known.includes(named) && !isHistory ? current : named
  })
}
