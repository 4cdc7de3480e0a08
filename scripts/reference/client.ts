// docs/reference/client.md: the doc comments of the client's calls, filters, events, conditions and changes.

import { readFileSync } from 'node:fs'
import type { DocumentedTypes, Property } from './documented-types.ts'
import { code, link, page, table } from './markdown.ts'
import { list } from './options.ts'

/** The calls of the client by subject. The first pattern that matches a name decides. */
const subjects = {
  Commands: /^(propose|watch|barrier|skip|repair|accept|compare)|command|deliver/i,
  Schedules: /schedule/i,
  'Locks and sessions': /lock|session|close/i,
  Queues: /^queue/,
  Keys: /^kv$/,
  Transactions: /^transaction$/,
  'The cluster': /./,
}

/** The headings in options.md for the calls whose options are there. */
const optionHeadings: Readonly<Record<string, string>> = {
  'queue.add': 'Options of a job',
  'queue.addMany': 'Options of a job',
  'queue.work': 'Options of a worker',
  'queue.configure': 'Settings of a queue',
  'raft.schedule': 'Options of a schedule',
  'raft.lock': 'Options of a lock',
}

export function clientPage(types: DocumentedTypes): string {
  const calls = (prefix: string, all: readonly Property[], level = '###') =>
    all.map((call) => `${level} ${callSection(prefix + call.name, call, types)}`).join('\n\n')
  const subjectOf = ({ name }: Property) => Object.entries(subjects).find(([, pattern]) => pattern.test(name))?.[0]
  const details: Readonly<Record<string, readonly string[]>> = {
    Queues: [
      calls(
        'queue.',
        [...types.Queue].sort((a, b) => (a.name < b.name ? -1 : 1)),
      ),
      '### Filters',
      'A job must match every filter that you give.',
      list(types.JobFilter),
      '### Fields of an update',
      list(types.JobUpdate),
      '### The context of a handler',
      'A handler is called as `handler(job, context)`. See [Steps](../workflows/steps.md) for examples.',
      calls('context.', types.JobContext, '####'),
      '### Events of jobs',
      '`queue.events()` yields `{ type, data }`. When a job changes, `data` is a [JobEvent](http.md#jobevent).',
      eventTable('src/server/api/jobs/job-events.ts', 'changeEvents', 'JobEvents'),
    ],
    Keys: [
      calls('raft.kv.', types.KeyValue),
      '### Events of keys',
      eventTable('src/server/api/keys/kv-stream.ts', 'KvEvents'),
    ],
    Transactions: [
      'A transaction is `{ if: [conditions], then: [changes] }`. [Transaction](http.md#transaction) lists every optional field.',
      '### Conditions',
      variantList('Condition'),
      '### Changes',
      variantList('TransactionChange'),
    ],
  }
  return page(
    'Calls of the JavaScript client',
    'the doc comments in `src/js/client/` and `src/server/api/`',
    'Here, `raft` is the result of `createClient()`, and `queue` is the result of `raft.queue(name)`. Begin with [the guide](../clients/javascript.md).',
    Object.keys(subjects)
      .map((subject) => `- ${link(subject)}`)
      .join('\n'),
    "Most calls also take `timeoutMs` and the other [options of a call](options.md#options-of-a-call). Reads of the store take `consistency: 'local'`, which may miss recent writes.",
    'With several addresses, "this node" is the one in use. But `barrier`, `isLeader`, `snapshot`, `deliveries` and `redeliver` always ask the first address.',
    ...Object.keys(subjects).flatMap((subject) => {
      const own = types.Client.filter((call) => subjectOf(call) === subject)
      return [`## ${subject}`, calls('raft.', own), ...(details[subject] ?? [])]
    }),
  )
}

/** The heading has only the name, so that a link survives a change of the parameters. */
function callSection(name: string, { call, paragraphs }: Property, types: DocumentedTypes): string {
  const options = call?.options ?? []
  const heading = optionHeadings[name]
  const hasFilters = types.JobFilter.every((filter) => options.some((option) => option.name === filter.name))
  const known = [
    'consistency',
    ...[...types.CallOptions, ...(hasFilters ? types.JobFilter : [])].map((one) => one.name),
  ]
  const text = [
    paragraphs.join('\n\n'),
    call?.isIterable && 'Read it with `for await`.',
    hasFilters && 'See [Filters](#filters).',
    heading && `See ${link(heading, 'options.md')}.`,
  ]
  const own = heading ? [] : options.filter((option) => !known.includes(option.name))
  return [
    code(name),
    [call && `${code(`${name}(${call.parameters.join(', ')})`)}:`, ...text].filter(Boolean).join(' '),
    own.map((option) => `- ${code(option.name)}: ${option.paragraphs.join(' ')}`).join('\n'),
  ]
    .filter(Boolean)
    .join('\n\n')
}

function eventTable(file: string, ...names: readonly string[]): string {
  const events = names.flatMap((name) => membersOf(file, name))
  return table(
    ['Event', 'Meaning'],
    events.map(({ source, comment }) => [code(/[\w-]+/.exec(source)?.[0] ?? ''), comment]),
  )
}

/** Shows each member of a union by its required fields, and below it the optional ones that have a comment. */
function variantList(name: string): string {
  const isForUsers = (comment: string) => !comment.startsWith('For the BullMQ backend')
  const variants = membersOf('src/js/client/changes.ts', name).filter(({ comment }) => isForUsers(comment))
  const lines = variants.flatMap(({ source, comment }) => [
    `- **${code(`{ ${source.match(/(?<=readonly )\w+(?=:)/g)?.join(', ')} }`)}**: ${comment}`,
    ...[...source.matchAll(/\/\*\*(.*?)\*\/\s+readonly (\w+)/gs)].flatMap(([, about = '', field = '']) =>
      isForUsers(oneLine(about)) ? [`  - ${code(field)}: ${oneLine(about)}`] : [],
    ),
  ])
  return lines.join('\n')
}

/**
 * The compiler has no doc comments for the members of a union, and does not load the schemas. So this reads the
 * formatted source, where each member of a declaration begins with two spaces.
 */
function membersOf(file: string, name: string): readonly { readonly source: string; readonly comment: string }[] {
  const body = new RegExp(`(?:const|type) ${name} =.*\\n((?: .*\\n)+)`).exec(readFileSync(file, 'utf8'))?.[1]
  if (body === undefined) throw new Error(`${file} does not declare ${name}. Correct scripts/reference/client.ts.`)
  const members = body.matchAll(/^(?: {2}\/\*\*([\s\S]*?)\*\/\n)? {2}([|'\w].*\n(?: {4}.*\n)*)/gm)
  return [...members].map(([, comment, source = '']) => {
    if (comment === undefined) throw new Error(`${source.trim()} has no description. Add a doc comment in ${file}.`)
    return { source, comment: oneLine(comment) }
  })
}

function oneLine(comment: string): string {
  return comment.replace(/\s*\n\s*\*? ?/g, ' ').trim()
}
