// The flags for the settings of a queue. They follow from the store's table.

import type { Command } from 'commander'
import { type FailureTarget, targetOfText, targetText } from '../../common/failure-target.ts'
import { publicName, settingRows, takesNull } from '../../server/store/jobs/settings.ts'
import { parseCount, parseLimit } from '../input.ts'
import { columns, oneLine } from '../terminal.ts'

/** `--pause` and `--resume` stand for this one. */
const rows = settingRows.filter(([name]) => name !== 'paused')
const placeholders = {
  count: 'count',
  duration: 'duration',
  size: 'size',
  rate: 'count/period',
  target: 'queue[/name]',
}

export function flagOf(setting: string): string {
  return `--${setting.replace(/[A-Z]/g, '-$&').toLowerCase()}`
}

export function withSettings(command: Command): Command {
  for (const [name, row] of rows) {
    const { kind, least, about, unset } = row
    const flag = flagOf(publicName(name))
    const none = kind === 'target' && !unset ? '; none turns it off' : `; none means ${unset ?? 'no limit'}`
    const help = `${about[0]?.toLowerCase()}${about.slice(1)}${takesNull(row) ? none : ''}`
    const parse = (text: string) => {
      if (kind === 'target' && text !== 'none') return targetOfText(text)
      if (kind !== 'count') return text
      if (takesNull(row)) return parseLimit(text)
      return least === 0 && text.trim() === '0' ? 0 : parseCount(text)
    }
    if (kind === 'flag') command.option(flag, help).option(flag.replace('--', '--no-'), `turn ${flag} off`)
    else command.option(`${flag} <${placeholders[kind]}>`, help, parse)
  }
  return command
}

/** The settings among the options of the command, as the API takes them. */
export function givenSettings(options: object): Record<string, unknown> {
  const values = options as Readonly<Record<string, unknown>>
  const givenFor = (name: string) => (values[name] === 'none' ? null : values[name])
  return Object.fromEntries(rows.map(([name]) => [publicName(name), givenFor(publicName(name))]))
}

/** One line for each setting that the node knows, as the flag that sets it. */
export function settingLines(settings: Readonly<Record<string, unknown>>): readonly string[] {
  const flags = rows.flatMap(([name, { kind }]) => {
    const flag = flagOf(publicName(name))
    const value = settings[publicName(name)]
    if (value === undefined) return []
    if (typeof value === 'boolean') return [[value ? flag : flag.replace('--', '--no-')]]
    if (kind === 'target' && value !== null) return [[flag, oneLine(targetText(value as FailureTarget))]]
    return [[flag, String(value ?? 'none')]]
  })
  return columns(flags)
}
