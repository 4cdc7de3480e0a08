// The runbooks of the manual: the code blocks below each heading, as an operator would copy them.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'

export interface Runbooks {
  /** What the operator adapts and pastes first. */
  readonly preparation: string
  /** Blocks of commands of each runbook, by its heading. A runbook without commands refers to another one. */
  readonly blocks: ReadonlyMap<string, readonly string[]>
}

const manual = new URL('../../../../docs/', import.meta.url)

/** Reads the section "Runbooks" of every page that has one, and the files in docs/examples/runbooks. */
export function readRunbooks(): Runbooks {
  let preparation = ''
  const blocks = new Map<string, readonly string[]>()
  for (const page of readdirSync(manual, { recursive: true, encoding: 'utf8' }).filter((name) =>
    name.endsWith('.md'),
  )) {
    const sections = readFileSync(new URL(page, manual), 'utf8').split(/^## /m)
    const [first = '', ...others] = sections.find((section) => section.startsWith('Runbooks\n'))?.split(/^### /m) ?? []
    preparation += blocksOf(first).join('')
    for (const part of others) blocks.set(part.slice(0, part.indexOf('\n')), blocksOf(part))
  }
  const folder = new URL('examples/runbooks/', manual)
  for (const name of readdirSync(folder)) {
    const text = readFileSync(new URL(name, folder), 'utf8')
    const title = /^# Runbook: (.+)/.exec(text)?.[1] ?? assert.fail(`${name} does not begin with its title`)
    assert.deepEqual(blocks.get(title) ?? [], [], `"${title}" has commands in two places`)
    // A comment or an empty line ends a block.
    blocks.set(title, text.match(/(?:^[^#\n].*\n)+/gm) ?? [])
  }
  return { preparation, blocks }
}

/** The first block of a section that is not a runbook. */
export function readBlock(page: string, heading: string): string {
  const [, section = ''] = readFileSync(new URL(page, manual), 'utf8').split(`\n## ${heading}\n`)
  return blocksOf(section)[0] ?? assert.fail(`${page} has no commands below "${heading}"`)
}

function blocksOf(part: string): readonly string[] {
  return [...part.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, block]) => String(block))
}
