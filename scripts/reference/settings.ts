// docs/reference/settings.md: the comments of .env.example, with the defaults and valid values of the schema.

import { readFileSync } from 'node:fs'
import { formatSize } from '../../src/common/size.ts'
import { sizeRanges } from '../../src/server/config/config.ts'
import { knownNames, settings, sharedSettings } from '../../src/server/config/settings.ts'
import { code, number, page, withCode } from './markdown.ts'

interface Schema {
  readonly default?: string | number
  readonly minimum?: number
  readonly maximum?: number
  readonly enum?: readonly string[]
}

const schemas = settings.properties as Readonly<Record<string, Schema>>
const ranges: Readonly<Record<string, readonly [number, number]>> = sizeRanges
const shared: readonly string[] = sharedSettings
const sharedAdvice = 'Use the same value on every node.'

export function settingsPage(): string {
  // Empty lines separate the parts: the introduction, then headings (`## Title`) and commented settings.
  const [, ...parts] = readFileSync('.env.example', 'utf8').trim().split(/\n\n+/)
  const listed = parts.flatMap(namesIn)
  const missing = knownNames.find((name) => !listed.includes(name))
  if (missing !== undefined) throw new Error(`The setting ${missing} has no description. Add it to .env.example.`)
  return page(
    'Settings of a node',
    '`.env.example` and `src/server/config/settings.ts`',
    'A [node](../concepts.md#node) reads its settings from the environment, and from a file named `.env` in its working directory. The environment wins, and an empty value counts as not set. Sizes accept the units `B`, `KiB`, `MiB` and `GiB`.',
    'In a settings file, put each comment on its own line. systemd and Docker treat a comment after a value as part of the value.',
    'See [Installing](../operate/installing.md) for a complete setup. Queues have [their own settings](options.md#settings-of-a-queue).',
    ...parts.flatMap((part) => (part.startsWith('## ') ? [part] : section(part))),
  )
}

function namesIn(part: string): readonly string[] {
  return part.match(/^\w+(?==)/gm) ?? []
}

function section(part: string): readonly string[] {
  const names = namesIn(part)
  const comment = (part.match(/(?<=^#).*/gm) ?? []).map((line) => line.trim()).join('\n')
  const paragraphs = comment.split('\n\n').map((paragraph) => withCode(paragraph.replaceAll('\n', ' ')))
  const facts = names.flatMap((name) => {
    const text = factsOf(name)
    return text === '' ? [] : [names.length > 1 ? `- ${code(name)}. ${text}` : text]
  })
  const lacksAdvice = names.some((name) => shared.includes(name)) && !paragraphs.join(' ').includes(sharedAdvice)
  return [`### ${names.map(code).join(', ')}`, ...paragraphs, facts.join('\n'), lacksAdvice ? sharedAdvice : '']
}

function factsOf(name: string): string {
  const { default: byDefault, minimum, maximum, enum: choices } = schemas[name] ?? {}
  const range = ranges[name]?.map(formatSize) ?? [minimum, maximum].filter((end) => end !== undefined).map(number)
  return [
    byDefault === undefined ? '' : `Default: ${code(String(byDefault))}.`,
    range.length === 0 ? '' : `Range: ${range.join(' to ')}.`,
    choices === undefined ? '' : `Values: ${choices.map(code).join(', ')}.`,
  ]
    .filter((fact) => fact !== '')
    .join(' ')
}
