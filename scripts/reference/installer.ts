// docs/reference/installer.md: what `raft-sidecar-install --help` prints.

import { execFileSync } from 'node:child_process'
import { code, page, textBlock } from './markdown.ts'

export function installerPage(): string {
  const help = execFileSync('sh', ['scripts/install.sh', '--help'], { encoding: 'utf8' })
  const [usage = '', introduction = '', ...sections] = help.trim().split('\n\n')
  return page(
    'The installer',
    'the help text in `scripts/install.sh`',
    textBlock(usage.replace(/^(Usage:)? +/gm, '')),
    prose(introduction),
    '[Installing](../operate/installing.md) shows a complete setup, and [Settings](settings.md) lists every setting. Read [Recovering from a disaster](../operate/disasters.md) before you replace the data of a node.',
    ...sections.flatMap(section),
  )
}

/** A section has a title. Each entry is indented by two spaces, and its description by more. */
function section(text: string): readonly string[] {
  const [title = '', ...entries] = text.split(/\n {2}(?=\S)/)
  const items = entries.map((entry) => {
    const [names = '', ...description] = entry.split('\n')
    return `- **${names.split('  ').map(code).join(', ')}**: ${prose(description.join(' '))}`
  })
  return [`## ${title.replace(/:$/, '')}`, items.join('\n')]
}

/** Joins the lines, and marks flags, paths and settings as code. */
function prose(text: string): string {
  const literal = /`[^`]*`|(?<= |^)((?:--|\/|[\w-]+[@=]|(?!API\b|URL|PEM)[A-Z]{3})\S*?)(?=[.,]?(?: |$))/g
  return text
    .replace(/\s+/g, ' ')
    .trim()
    .replace(literal, (all, name) => (name ? code(name) : all))
}
