// The manual is part of every package, so its links must also lead somewhere there.

import { existsSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'

/** Describes each link of a page below `root` that leads to no file. Throws when `root` has no manual. */
export async function deadLinksIn(root: string): Promise<readonly string[]> {
  const paths = await readdir(root, { recursive: true })
  const pages = paths.filter((path) => path.endsWith('.md') && !path.startsWith('node_modules'))
  if (!pages.includes('docs/README.md')) throw new Error(`${root} has no manual`)
  const dead: string[] = []
  for (const page of pages) {
    // A generic call in Go looks like a link.
    const prose = (await readFile(join(root, page), 'utf8')).replace(/^```.*?^```$/gms, '')
    for (const [, target = ''] of prose.matchAll(/\]\(([^)#]+)[^)]*\)/g))
      if (!/^https?:/.test(target) && !existsSync(join(root, dirname(page), target)))
        dead.push(`${page} links to ${target}`)
  }
  return dead
}
