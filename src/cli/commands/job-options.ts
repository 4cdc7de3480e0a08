// The flags for the options of a job. They follow from the table in common/job-options.ts.

import { type Command, Option } from 'commander'
import { targetOfText } from '../../common/failure-target.ts'
import {
  byPublicName,
  type OptionKind,
  type OptionName,
  type OptionRow,
  optionRows,
  type PublicName,
  rowsFor,
} from '../../common/job-options.ts'
import type { JobOptions } from '../../js/client/client.ts'
import { given, parseCount, parseName, parsePriority } from '../input.ts'
import { flagOf } from './queue-settings.ts'

export type JobFlags<Name extends OptionName = OptionName> = Pick<JobOptions, PublicName<Name>>

export const scheduleRows = rowsFor('schedule', optionRows)
export const timeHelp = 'with its zone, such as 2027-01-31T03:00:00Z'

interface Argument {
  readonly placeholder: string
  /** Without it, the sidecar checks the text. */
  readonly parse?: (text: string) => unknown
  readonly hint?: string
}

const argumentOfKind: Readonly<Record<OptionKind, Argument | null>> = {
  name: { placeholder: 'name', parse: parseName },
  count: { placeholder: 'count', parse: parseCount },
  priority: { placeholder: 'number', parse: parsePriority },
  duration: { placeholder: 'duration' },
  time: { placeholder: 'time', hint: timeHelp },
  flag: null,
  target: { placeholder: 'queue[/name]', parse: targetOfText },
}
const ownArguments: Readonly<Partial<Record<OptionName, Argument>>> = {
  id: { placeholder: 'id' },
  group: { placeholder: 'name' },
  unique: { placeholder: 'key', parse: parseName },
}

function optionOf({ name, publicName, kind, about }: OptionRow): Option {
  const flag = flagOf(publicName)
  const help = `${about[0]?.toLowerCase()}${about.slice(1)}`.replace(/`(\w+)`/g, (_, other) => flagOf(other))
  const argument = ownArguments[name] ?? argumentOfKind[kind]
  if (argument === null) return new Option(flag, help)
  const { placeholder, parse, hint } = argument
  const option = new Option(`${flag} <${placeholder}>`, hint ? `${help}, ${hint}` : help)
  if (name === 'atMs') option.conflicts('delay')
  return parse === undefined ? option : option.argParser(parse)
}

export function withJobFlags(command: Command, rows: readonly OptionRow[]): Command {
  for (const row of rows) command.addOption(optionOf(row))
  return command
}

/** The options of a job among those of the command, as the client takes them. */
export function givenJobFlags<Name extends OptionName>(
  options: NoInfer<JobFlags<Name>>,
  rows: readonly OptionRow<Name>[],
): JobFlags<Name> {
  return given(byPublicName(rows, ({ publicName }) => options[publicName])) as JobFlags<Name>
}
