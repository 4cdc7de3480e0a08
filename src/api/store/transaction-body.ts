// Reads the text of a transaction into the changes that the store takes. The routes of keys and jobs build their
// changes here, too.

import { type Static, Type } from 'typebox'
import { isJson } from '../../json/scanner.ts'
import { maxJsonDepth } from '../../json.ts'
import { keyProblem } from '../../store/command.ts'
import {
  type AddJob,
  type Condition,
  type FinishJob,
  limits,
  type Transaction,
  type TransactionChange,
} from '../../store/coordination-command.ts'
import { checked, onOneLine, parseExact, quoted } from '../bodies/exact-body.ts'
import { Duration, durationOf, nameOf, queueNameOf, Time, timeOf } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { closed } from '../http/schemas.ts'
import { subjectsOf } from './store-calls.ts'

const Index = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
const KeyCondition = Type.Object(
  { key: Type.String(), modifiedIndex: Index },
  { ...closed, description: 'The key has this version. 0: it does not exist' },
)
const LockCondition = Type.Object(
  { lock: Type.String(), fencingToken: Index },
  { ...closed, description: 'The lock is held with this token' },
)

export const lifetimeFields = {
  ttl: Type.Optional(Duration('The key expires after this time, and never earlier')),
  session: Type.Optional(Type.String({ description: 'The key expires when the session with this id ends' })),
}

export const jobFields = {
  id: Type.Optional(
    Type.String({ description: 'While a job with this id exists, and for 24 hours after its end, nothing is added' }),
  ),
  delay: Type.Optional(Duration('The job starts after this time')),
  at: Type.Optional(Time('The job starts at this time')),
  group: Type.Optional(Type.String({ description: 'Jobs of one group run one at a time, in the order of adding' })),
  priority: Type.Optional(
    Type.Integer({
      minimum: -limits.count,
      maximum: limits.count,
      description: 'Higher ones start first; 0 by default',
    }),
  ),
}

export const finishFields = {
  token: Index,
  queue: Type.Optional(
    Type.String({ description: 'Needed only when jobs of several queues have the same id and token' }),
  ),
  result: Type.Optional(
    Type.Unknown({ description: 'The job is done. Without `result`, `error` and `release`, the result is null' }),
  ),
  error: Type.Optional(
    Type.String({ description: `The attempt has failed. The first ${limits.errorLength} characters are kept` }),
  ),
  stack: Type.Optional(
    Type.String({ description: `With \`error\`: its stack. The first ${limits.stackLength} characters are kept` }),
  ),
  retryIn: Type.Optional(Duration('With `error`: the pause before the next attempt, or `never`')),
  release: Type.Optional(Type.Literal(true, { description: 'Gives the job back. This does not count as an attempt' })),
}

const SetChange = Type.Object({ set: Type.String(), value: Type.Unknown(), ...lifetimeFields }, closed)
const DeleteChange = Type.Object({ delete: Type.String() }, closed)
const ExtendChange = Type.Object(
  { extend: Type.String(), ttl: Duration('The key lives for at least this time from now on, without a new version') },
  closed,
)
const AddChange = Type.Object(
  { addJob: Type.String({ description: 'The queue' }), data: Type.Unknown(), ...jobFields },
  closed,
)
const FinishChange = Type.Object({ finishJob: Type.String({ description: 'The id' }), ...finishFields }, closed)

const most = { maxItems: limits.changes }
const Outline = Type.Object(
  { if: Type.Optional(Type.Array(Type.Unknown(), most)), then: Type.Array(Type.Unknown(), most) },
  closed,
)

export const TransactionRequest = Type.Object(
  {
    if: Type.Optional(Type.Array(Type.Union([KeyCondition, LockCondition]), most)),
    then: Type.Array(Type.Union([SetChange, DeleteChange, ExtendChange, AddChange, FinishChange]), most),
  },
  { ...closed, $id: 'Transaction' },
)
export type TransactionRequest = Static<typeof TransactionRequest>

const exactFields = ['value', 'data', 'result']

/** How the client library begins a change without options. The JSON of the user follows, if there is any. */
const usualChanges = [
  /set":"([\w ./:@-]+)","value":/,
  /addJob":"([\w.:-]+)","data":/,
  /finishJob":"([\w.:@-]+)","queue":"([\w.:-]+)","token":([1-9]\d{0,14})(,"result":)?/,
]
const usualHead = new RegExp(`^\\{"then":\\[\\{"(?:${usualChanges.map(({ source }) => source).join('|')})`)
const usualEnd = '}]}'

/** Reads a transaction of one such change, in half the time of the general way. Null for every other text. */
function usualChangeOf(body: Buffer, what: string): TransactionChange | null {
  const text = body.toString()
  const found = usualHead.exec(text)
  // Invalid UTF-8 has become the replacement character.
  if (found === null || !text.endsWith(usualEnd) || text.includes('\uFFFD')) return null
  const [{ length }, key, addJob, id = '', queue = '', token, result] = found
  const json = text.slice(length, -usualEnd.length)
  if (token !== undefined && result === undefined)
    return json === '' ? finishOf(id, { token: Number(token), queue }, [], what) : null
  if (!isJson(body.subarray(length, -usualEnd.length), maxJsonDepth)) return null
  if (key !== undefined) return setOf(keyOf(key, `${what}: change 1`), onOneLine(json), {})
  if (addJob !== undefined) return additionOf(addJob, onOneLine(json), {})
  return finishOf(id, { token: Number(token), queue, result: 0 }, [onOneLine(json)], what)
}

/** Throws Refusal, with `what` as the subject. */
export function transactionOf(body: Buffer, what: string): Transaction {
  const usual = usualChangeOf(body, what)
  if (usual !== null) return { changes: [usual] }
  const { parsed, texts } = parseExact(body, what, exactFields)
  const outline = checked(Outline, parsed, what)
  const conditions = outline.if?.map((one, at) => conditionOf(one, `${what}: condition ${at + 1}`))
  const changes = outline.then.map((one, at) => changeOf(one, texts, `${what}: change ${at + 1}`))
  const twice = changes.length > 1 && subjectsOf({ changes }).find((subject, at, all) => all.indexOf(subject) < at)
  if (twice)
    throw new Refusal(
      'invalid-command',
      `${what} changes the ${twice.slice(0, 3)} ${quoted(twice.slice(4))} twice: change it once.`,
    )
  return { conditions, changes }
}

function conditionOf(value: unknown, what: string): Condition {
  if ('lock' in Object(value)) {
    const { lock, fencingToken } = checked(LockCondition, value, what)
    return { op: 'lock', lock: nameOf('lock', lock), token: fencingToken }
  }
  const { key, modifiedIndex } = checked(KeyCondition, value, what)
  return { op: 'key', key: keyOf(key, what), modifiedIndex }
}

function changeOf(value: unknown, texts: readonly string[], what: string): TransactionChange {
  const fields: object = Object(value)
  if ('set' in fields) {
    const change = checked(SetChange, value, what)
    return setOf(keyOf(change.set, what), texts[change.value as number] as string, change)
  }
  if ('addJob' in fields) {
    const change = checked(AddChange, value, what)
    return additionOf(change.addJob, texts[change.data as number] as string, change)
  }
  if ('finishJob' in fields) {
    const change = checked(FinishChange, value, what)
    return finishOf(change.finishJob, change, texts, what)
  }
  if ('delete' in fields) return { op: 'delete', key: keyOf(checked(DeleteChange, value, what).delete, what) }
  if (!('extend' in fields)) {
    const [first] = typeof value === 'object' ? Object.keys(fields) : []
    const found = first === undefined ? '' : `: it begins with ${quoted(first)}`
    throw new Refusal(
      'invalid-command',
      `${what} has none of the fields set, delete, extend, addJob and finishJob${found}.`,
    )
  }
  const { extend, ttl } = checked(ExtendChange, value, what)
  return { op: 'extend', key: keyOf(extend, what), ttlMs: durationOf('ttl', ttl, 1) }
}

export function setOf(
  key: string,
  json: string,
  { ttl, session }: { readonly ttl?: string; readonly session?: string },
): TransactionChange {
  return {
    op: 'set',
    key,
    json,
    ttlMs: ttl === undefined ? undefined : durationOf('ttl', ttl, 1),
    session: session === undefined ? undefined : nameOf('session', session),
  }
}

export function additionOf(
  queue: string,
  json: string,
  options: Omit<Static<typeof AddChange>, 'addJob' | 'data'>,
): AddJob {
  const { id, delay, at, group, priority } = options
  if (delay !== undefined && at !== undefined)
    throw new Refusal('invalid-parameter', '`delay` and `at` exclude each other: give one of them.')
  // HTTP clients drop these from a path, so a retry of this job would retry all jobs.
  if (id === '.' || id === '..')
    throw new Refusal('invalid-parameter', `\`id\` is "${id}", which a path cannot hold: choose another id.`)
  return {
    op: 'add',
    queue: queueNameOf(queue),
    json,
    id: id === undefined ? undefined : nameOf('id', id),
    delayMs: delay === undefined ? undefined : durationOf('delay', delay),
    atMs: at === undefined ? undefined : timeOf('at', at),
    group: group === undefined ? undefined : nameOf('group', group),
    priority,
  }
}

export function finishOf(
  id: string,
  fields: Omit<Static<typeof FinishChange>, 'finishJob'>,
  texts: readonly string[],
  what: string,
): FinishJob {
  const { token, queue, result, error, stack, retryIn, release } = fields
  if ([result, error, release].filter((one) => one !== undefined).length > 1)
    throw new Refusal('invalid-command', `${what} has more than one of result, error and release: give one of them.`)
  if ((retryIn ?? stack) !== undefined && error === undefined) {
    const field = retryIn === undefined ? 'stack' : 'retryIn'
    throw new Refusal('invalid-command', `${what} has \`${field}\` without \`error\`: say what went wrong.`)
  }
  return {
    op: 'finish',
    id: nameOf('id', id),
    token,
    queue: queue === undefined ? undefined : queueNameOf(queue),
    outcome: release ? 'released' : error === undefined ? 'done' : 'failed',
    json: result === undefined ? undefined : texts[result as number],
    error: shortened(error, limits.errorLength),
    stack: shortened(stack, limits.stackLength),
    retryInMs: retryIn === undefined ? undefined : retryIn === 'never' ? null : durationOf('retryIn', retryIn),
  }
}

function shortened(text: string | undefined, maxLength: number): string | undefined {
  return text?.slice(0, maxLength).replace(/\p{Surrogate}/gu, '\uFFFD')
}

function keyOf(key: string, what: string): string {
  const problem = keyProblem(key)
  if (problem !== null) throw new Refusal('invalid-parameter', `${what} has a key that ${problem}.`)
  return key
}
