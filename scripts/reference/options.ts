// docs/reference/options.md: the doc comments of the option types, a queue's settings, and the schema of a schedule.

import { jobSettingRows } from '../../src/common/job-options.ts'
import { QueueSettingsRequest, shownDefaults } from '../../src/server/api/jobs/queue-settings.ts'
import { ScheduleRequest } from '../../src/server/api/jobs/schedules.ts'
import { publicName, type QueueSetting, settingRows } from '../../src/server/store/jobs/settings.ts'
import type { DocumentedTypes, Property } from './documented-types.ts'
import { code, number, page, sentence, table } from './markdown.ts'

/** What is too long for `--help`. It is here and not in the store's table, which is part of the node. */
const queueNotes: Readonly<Partial<Record<QueueSetting, string>>> = {
  attempts: 'After the last attempt fails, the job is `failed`.',
  minBackoffMs: 'Up to a quarter is added as jitter, so that retries spread out.',
  maxRunMs: 'An attempt that runs longer fails.',
  maxResults:
    'The oldest are deleted first, but each stays for at least a second. The `keep` of a job overrides this limit. With a `keepResults` above `1h`, the default is none.',
  maxFailed: 'The oldest are deleted first.',
  rate: 'Write the rate limit like `100/1m`.',
  groupRate: 'Write the rate limit like `100/1m`. You can also set `rate`, which limits all groups together.',
  maxBytes: 'Write the size like `200MiB`.',
  wholeJobs: 'The BullMQ backend sets it. Setting it frees the kept ids.',
}

interface Schema {
  readonly description?: string
  readonly type?: string
  readonly enum?: readonly string[]
}

export function optionsPage(types: DocumentedTypes): string {
  const { JobOptions, CallOptions, ClientOptions, StartOptions } = types
  const ownOfStart = without(StartOptions, ClientOptions, sameText)
  return page(
    'Options',
    'the option types in `src/js/`, and from `src/server/store/jobs/settings.ts`',
    'These are the options of the TypeScript client. For other languages, see [Python](../clients/python.md) and [Go](../clients/go.md). The variables of a node are in [Settings](settings.md).',
    "A `Duration` is a number of milliseconds, or a string such as `'30s'`, `'10m'` or `'1h30m'`.",

    '## Options of a job',
    'Pass these to `queue.add(data, options)`. See [Jobs](../jobs/jobs.md) for examples. An [attempt](../concepts.md#attempt) is one run of the handler.',
    list([...JobOptions.filter((option) => !isSetting(option)), ...JobOptions.filter(isSetting)]),
    '`queue.addMany(list, options)` takes the same options except `id`, and one more:',
    list(without(types.AddManyOptions, [...JobOptions, ...CallOptions])),

    '## Settings of a queue',
    'Pass these to `queue.configure(settings)`. They apply to the whole cluster, and a setting that you omit keeps its value. Give `null` to remove `maxResults`, or a limit whose default is none.',
    queueTable(),
    'At `maxWaiting` or `maxBytes`, an add fails with `queue-full`, and schedules wait. Follow-up jobs and children are always added. See [Backpressure](../jobs/backpressure.md) and [Order and limits](../jobs/order-and-limits.md).',

    '## Options of a worker',
    'Pass these to `queue.work(handler, options)`, which starts a [worker](../concepts.md#worker).',
    list(types.WorkOptions),

    '## Options of the client',
    'Pass these to `createClient(options)`. Each client has one [session](../concepts.md#session) with its [node](../concepts.md#node).',
    list(ClientOptions),

    '## Options of a call',
    'Most [calls of the client](client.md) take these, including `queue.add`.',
    list(CallOptions),

    '## Options of a schedule',
    'Pass these to `raft.schedule(name, options)`. Give one of `cron`, `every` and `at`, and either `job` or `command`. See [Schedules](../jobs/schedules.md).',
    list(scheduleOptions(types.Schedule)),
    `A \`job\` takes ${names(Object.keys(ScheduleRequest.properties.job.properties))}. Only \`queue\` is required.`,

    '## Options of a lock',
    'Pass these to `raft.lock(name, work, options)`. See [Locks](../keys/locks.md).',
    list(types.LockOptions),

    '## Options of a machine',
    'Pass these to `start(options)` of a [machine](../machines/define-machine.md).',
    list(ownOfStart),
    `\`start\` also takes these [options of the client](#options-of-the-client): ${names(without(StartOptions, ownOfStart).map(({ name }) => name))}.`,

    '## Options of a listener',
    'Pass these to `createListener(options)` of `raft-sidecar/listener`. Give either `commit` for [a database](../webhooks/databases.md), or `each` and `missed` for [a cache](../webhooks/commands.md).',
    list(types.CreateListenerOptions),

    '## Options of hooks',
    'Pass these to `createHooks(options)`. See [the guide to hooks](../webhooks/hooks.md).',
    list([...types.HooksOptions].sort((a, b) => Number(isApply(b)) - Number(isApply(a)))),
  )
}

export function list(properties: readonly Property[]): string {
  const item = ({ name, type, paragraphs }: Property) =>
    `- **${code(name)}** (${code(shownType(type))}): ${paragraphs.join('\n\n  ')}`
  return properties.map(item).join('\n')
}

/** Leaves out what only the compiler needs. */
function shownType(type: string): string {
  if (/^(Readonly|Omit)</.test(type)) return 'object'
  return type.includes('=>') ? 'function' : type.replaceAll('readonly ', '').replace(/<\w+>$/, '')
}

function names(all: readonly string[]): string {
  return all
    .map(code)
    .join(', ')
    .replace(/, (?=[^,]+$)/, ' and ')
}

function without(all: readonly Property[], others: readonly Property[], isSame = sameName): readonly Property[] {
  return all.filter((one) => !others.some((other) => isSame(one, other)))
}

function sameName(one: Property, other: Property): boolean {
  return one.name === other.name
}

function sameText(one: Property, other: Property): boolean {
  return sameName(one, other) && one.paragraphs[0] === other.paragraphs[0]
}

function isSetting({ name }: Property): boolean {
  return jobSettingRows.some(({ publicName }) => publicName === name)
}

function isApply({ name }: Property): boolean {
  return name.startsWith('apply')
}

function queueTable(): string {
  const shown = (value: unknown) =>
    typeof value === 'number' ? number(value) : value === null ? 'none' : code(`${value}`)
  const stored = settingRows.map(([name, { about }]) => [
    code(publicName(name)),
    shown(shownDefaults[publicName(name)]),
    `${sentence(about)} ${queueNotes[name] ?? ''}`.trim(),
  ])
  const others = Object.entries<Schema>(QueueSettingsRequest.properties)
    .filter(([name]) => !(name in shownDefaults))
    .map(([name, schema]) => [code(name), '', descriptionOf(name, schema).replace(/ A number with .*/, '')])
  return table(['Setting', 'Default', 'Meaning'], [...stored, ...others])
}

/** The client's type takes its fields from the schema of the API, and declares some of them again. */
function scheduleOptions(declared: readonly Property[]): readonly Property[] {
  return Object.entries(ScheduleRequest.properties as Readonly<Record<string, Schema>>).map(
    ([name, schema]) =>
      declared.find((property) => property.name === name) ?? {
        name,
        type: schema.enum?.map((value) => `'${value}'`).join(' | ') ?? schema.type ?? 'unknown',
        paragraphs: [descriptionOf(name, schema)],
      },
  )
}

function descriptionOf(name: string, { description }: Schema): string {
  if (description === undefined) throw new Error(`The option ${name} has no description. Add one to its schema.`)
  return sentence(description)
}
