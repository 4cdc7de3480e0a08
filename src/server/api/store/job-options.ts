// The options of a job as requests and answers have them. All of it follows from the table in common/job-options.ts.

import { type Static, type TObject, type TOptional, type TSchema, type TString, Type } from 'typebox'
import { exactDuration } from '../../../common/duration.ts'
import { type FailureTarget, targetOfText } from '../../../common/failure-target.ts'
import {
  addOptionRows,
  byName,
  byPublicName,
  type JobSettingName,
  jobSettingRows,
  type KindOf,
  type OptionKind,
  type OptionName,
  type OptionRow,
  optionRows,
  type PublicName,
  rowsFor,
} from '../../../common/job-options.ts'
import { compileHasAny } from '../../store/commands/field-lists.ts'
import type { JobSettings } from '../../store/commands/job-changes.ts'
import { limits } from '../../store/commands/limits.ts'
import { Duration, durationOf, integerOf, Time } from '../http/fields.ts'
import { nullable, urlFlag } from '../http/schemas.ts'
import { FailureTargetField, targetOf } from './failure-target.ts'

const schemaOfKind = {
  name: ({ about }) => Type.String({ description: about }),
  count: ({ about, least = 1 }) => Type.Integer({ minimum: least, maximum: limits.count, description: about }),
  priority: ({ about }) => Type.Integer({ minimum: -limits.count, maximum: limits.count, description: about }),
  duration: ({ about }) => Duration(about),
  time: ({ about }) => Time(about),
  flag: ({ about }) => Type.Boolean({ description: about }),
  target: ({ about }) => FailureTargetField(about),
} satisfies Readonly<Record<OptionKind, (row: OptionRow) => TSchema>>

function fieldsOf<Name extends OptionName>(rows: readonly OptionRow<Name>[]) {
  return byPublicName(rows, (row: OptionRow) => Type.Optional(schemaOfKind[row.kind](row))) as unknown as {
    [Own in Name as PublicName<Own>]: TOptional<ReturnType<(typeof schemaOfKind)[KindOf<Own>]>>
  }
}

export const jobFields = fieldsOf(optionRows)
/** Each replaces the setting of the queue for one job. */
const ownSettingFields = fieldsOf(jobSettingRows)
export const shownSettingFields = {
  ...ownSettingFields,
  onFailure: Type.Optional(
    nullable(FailureTargetField(), 'Null for a job that `onFailure` has added, because that never adds another'),
  ),
}
/** What the job of a schedule takes. */
export const targetFields = { ...fieldsOf(rowsFor('schedule', addOptionRows)), ...ownSettingFields }

type JobOptions = Static<TObject<typeof jobFields>>
type OwnSettings = Static<TObject<typeof ownSettingFields>>
type ShownSettings = Static<TObject<typeof shownSettingFields>>

interface Conversion {
  /** Takes a value that fits its schema, and returns what the store keeps. Throws Refusal. */
  read(given: unknown, row: OptionRow): unknown
  show(stored: unknown): unknown
}

const conversions: Readonly<Record<KindOf<JobSettingName>, Conversion>> = {
  count: { read: (count) => count, show: (count) => count },
  duration: { read: (text: string, { publicName, least }) => durationOf(publicName, text, least), show: exactDuration },
  target: { read: (target: FailureTarget) => targetOf(target), show: (target) => target },
}

const hasOwnSettings = compileHasAny(Object.keys(ownSettingFields))

export function ownSettingsOf(options: OwnSettings): JobSettings | undefined {
  if (!hasOwnSettings(options)) return undefined
  return byName(jobSettingRows, (row) => {
    const given = options[row.publicName]
    return given === undefined ? undefined : conversions[row.kind].read(given, row)
  }) as JobSettings
}

export function showOwnSettings(settings: JobSettings): ShownSettings {
  const given = jobSettingRows.filter(({ name }) => settings[name] !== undefined)
  return byPublicName(given, ({ name, kind }) => conversions[kind].show(settings[name])) as ShownSettings
}

/** A query has only texts. These return what the body of a transaction would have. */
const queryReaders: Readonly<Record<OptionKind, ((text: string, row: OptionRow) => unknown) | null>> = {
  name: null,
  count: (text, { publicName, least = 1 }) => integerOf(publicName, text, least, limits.count),
  priority: (text, { publicName }) => integerOf(publicName, text, -limits.count, limits.count),
  duration: null,
  time: null,
  flag: (text) => text === 'true',
  target: targetOfText,
}
const rowsToRead = optionRows.filter(({ kind }) => queryReaders[kind] !== null)

export const jobQueryFields = {
  ...jobFields,
  ...byPublicName(rowsToRead, ({ kind, about }) =>
    kind === 'flag'
      ? urlFlag(about)
      : Type.Optional(Type.String({ description: kind === 'target' ? `${about}: QUEUE or QUEUE/NAME` : about })),
  ),
} as Record<PublicName<OptionName>, TOptional<TString>>

export function optionsOfQuery(query: Static<TObject<typeof jobQueryFields>>): JobOptions {
  const options: Record<string, unknown> = { ...query }
  for (const row of rowsToRead) {
    const text = query[row.publicName]
    if (text !== undefined) options[row.publicName] = queryReaders[row.kind]?.(text, row)
  }
  return options
}
