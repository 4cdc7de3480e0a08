// The code blocks of the manual, by their heading, as an operator would copy them.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

const manual = new URL('../../../docs/', import.meta.url)
const pages = [
  'machines/deploying.md',
  'operate/backups.md',
  'operate/disasters.md',
  'operate/installing.md',
  'operate/listener-databases.md',
  'operate/members.md',
  'operate/other-tools.md',
  'operate/security.md',
  'operate/troubleshooting.md',
  'operate/tutorial.md',
  'operate/upgrading.md',
  'webhooks/leadership.md',
]

export const copyBackups = fileURLToPath(new URL('../docs/examples/copy-backups.sh', manual))
export const issueCertificates = fileURLToPath(new URL('../docs/examples/issue-certificates.sh', manual))

const sections = pages.flatMap((page) => sectionsOf(readFileSync(new URL(page, manual), 'utf8')))

export function commandsOf(heading: string, at = 0): string {
  return blocksOf(sections, heading, 'sh')[at] ?? assert.fail(`"${heading}" has no block ${at} of commands`)
}

export function outputOf(heading: string): string {
  return blocksOf(sections, heading, 'text')[0] ?? assert.fail(`"${heading}" shows no output`)
}

/** The rows of a table that says on which machines to run each command. */
export function stepsOf(heading: string): readonly { readonly place: string; readonly command: string }[] {
  const rows = [...sectionOf(sections, heading).matchAll(/^\| \d+ \| (.+?) \| `(.+)` \|$/gm)]
  assert.ok(rows.length > 0, `"${heading}" has no table of steps`)
  return rows.map(([, place = '', command = '']) => ({ place, command }))
}

/** The first command within the sentences of a section that contains these words. */
export function commandIn(heading: string, words: string): string {
  const commands = sectionOf(sections, heading).match(/(?<=`)(sudo|systemctl|raft-sidecar(-install)?) [^`]*(?=`)/g)
  return commands?.find((command) => command.includes(words)) ?? assert.fail(`"${heading}" has no command "${words}"`)
}

export function yamlOf(heading: string): string {
  return blocksOf(sections, heading, 'yaml')[0] ?? assert.fail(`"${heading}" has no YAML`)
}

/** The `cluster.yaml` of the section "Install": that of the tutorial, without the settings to leave out. */
export function yamlToInstall(): string {
  const [, ...names] = /Leave out `(\w+)` and `(\w+)`/.exec(sectionOf(sections, 'Install')) ?? assert.fail()
  return yamlOf('Start the cluster').replace(RegExp(`^ +(${names.join('|')}):.*\n`, 'gm'), '')
}

/** Headings of the sections whose commands only `npm run test:systemd` runs. */
export function headingsToTest(): readonly string[] {
  const hasCommand = (section: string) =>
    blocksOf([section], headingOf(section), 'sh').some((block) => block.includes('raft-sidecar cluster '))
  return sections.filter((section) => section.includes('systemd/manual.ts') || hasCommand(section)).map(headingOf)
}

export function sectionsOf(page: string): readonly string[] {
  return page.split(/^###? /m).slice(1)
}

function headingOf(section: string): string {
  return section.slice(0, section.indexOf('\n'))
}

function sectionOf(all: readonly string[], heading: string): string {
  const found = all.filter((section) => headingOf(section) === heading)
  assert.equal(found.length, 1, `exactly one section has the heading "${heading}"`)
  return String(found[0])
}

export function blocksOf(all: readonly string[], heading: string, language: string): readonly string[] {
  const blocks = [...sectionOf(all, heading).matchAll(/^```(\w+)\n(.*?)\n```$/gms)]
  return blocks.filter(([, named]) => named === language).map(([, , block]) => String(block))
}
