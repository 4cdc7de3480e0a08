// Reads the text of a transaction into the changes that the store takes. job-changes.ts has those of jobs.

import { type Static, Type } from 'typebox'
import { keyProblem } from '../../store/command.ts'
import type { FinishJob } from '../../store/commands/job-changes.ts'
import { limits } from '../../store/commands/limits.ts'
import {
  type Condition,
  replacesJob,
  type Transaction,
  type TransactionChange,
} from '../../store/commands/transaction.ts'
import { checked, parseExact, quoted } from '../bodies/exact-body.ts'
import { Duration, durationOf, nameOf, queueNameOf } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { closed } from '../http/schemas.ts'
import {
  AddChange,
  additionOf,
  CancelChange,
  DeleteJobChange,
  DrawChange,
  FinishChange,
  finishOf,
  Index,
  JobCheck,
  jobConditionOf,
  jobNameOf,
  PublishChange,
  TakeChange,
  takeOf,
  UpdateChange,
  updateOf,
} from './job-changes.ts'
import { subjectsOf } from './store-calls.ts'
import { jobMessageOf, SendChange } from './workflow-changes.ts'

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

const SetChange = Type.Object({ set: Type.String(), value: Type.Unknown(), ...lifetimeFields }, closed)
const DeleteChange = Type.Object({ delete: Type.String() }, closed)
const ExtendChange = Type.Object(
  { extend: Type.String(), ttl: Duration('The key lives for at least this time from now on, without a new version') },
  closed,
)

const most = { maxItems: limits.changes }
const Outline = Type.Object(
  { if: Type.Optional(Type.Array(Type.Unknown(), most)), then: Type.Array(Type.Unknown(), most) },
  closed,
)

export const TransactionRequest = Type.Object(
  {
    if: Type.Optional(Type.Array(Type.Union([KeyCondition, LockCondition, JobCheck]), most)),
    then: Type.Array(
      Type.Union([
        SetChange,
        DeleteChange,
        ExtendChange,
        AddChange,
        FinishChange,
        TakeChange,
        DrawChange,
        UpdateChange,
        SendChange,
        CancelChange,
        DeleteJobChange,
        PublishChange,
      ]),
      most,
    ),
  },
  { ...closed, $id: 'Transaction' },
)
export type TransactionRequest = Static<typeof TransactionRequest>

const exactFields = ['value', 'data', 'result', 'meta']

/** Throws Refusal, with `what` as the subject. */
export function transactionOf(body: Buffer, what: string): Transaction {
  const { parsed, texts } = parseExact(body, what, exactFields)
  const outline = checked(Outline, parsed, what)
  const conditions = outline.if?.map((one, at) => conditionOf(one, `${what}: condition ${at + 1}`))
  const changes = outline.then.map((one, at) => changeOf(one, texts, `${what}: change ${at + 1}`))
  const twice = changes.length > 1 && changedTwice(changes.filter((change) => !onlyAnnotates(change)))
  if (twice)
    throw new Refusal(
      'invalid-command',
      `${what} changes the ${twice.slice(0, 3)} ${quoted(twice.slice(4))} twice: change it once.`,
    )
  return { conditions, changes }
}

/** A message, or an update of the meta alone, has the same effect whatever else the transaction does to its job. */
function onlyAnnotates(change: TransactionChange): boolean {
  if (change.op !== 'update-job') return change.op === 'send'
  const { op, queue, id, meta, ...rest } = change
  return meta !== undefined && Object.values(rest).every((value) => value === undefined)
}

/** An add is not a second change of a finished job, where it adds nothing, or of a deleted one, which it replaces. */
function changedTwice(changes: readonly TransactionChange[]): string | undefined {
  const finished = changes.find(
    (one) => one.op === 'finish' && changes.some((other) => other !== one && mayChangeJobOf(one, other)),
  )
  if (finished?.op === 'finish') return `job ${finished.id}`
  const others = changes.filter((change, at) => change.op !== 'finish' && !replacesJob(changes, at))
  return subjectsOf({ changes: others }).find((subject, at, all) => all.indexOf(subject) < at)
}

/** Jobs of different queues may share an id. A finish without a queue finds its job in any queue, by its token. */
function mayChangeJobOf(finish: FinishJob, other: TransactionChange): boolean {
  if (other.op === 'add' || !('id' in other) || other.id !== finish.id) return false
  if (finish.queue !== undefined && other.queue !== undefined) return finish.queue === other.queue
  return other.op !== 'finish' || other.token === finish.token
}

function conditionOf(value: unknown, what: string): Condition {
  if ('job' in Object(value)) return jobConditionOf(value, what)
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
    return additionOf(change.addJob, texts[change.data as number] as string, change, texts)
  }
  if ('finishJob' in fields) {
    const change = checked(FinishChange, value, what)
    return finishOf(change.finishJob, change, texts, what)
  }
  if ('takeJobs' in fields) return takeOf(value, what)
  if ('drawNumber' in fields)
    return { op: 'draw-number', queue: queueNameOf(checked(DrawChange, value, what).drawNumber) }
  if ('updateJob' in fields) return updateOf(value, texts, what)
  if ('sendMessage' in fields) {
    const { sendMessage: id, queue, name, value: at } = checked(SendChange, value, what)
    return jobMessageOf({ queue, id }, name, texts[at as number] ?? 'null')
  }
  if ('cancelJob' in fields) {
    const { queue, cancelJob } = checked(CancelChange, value, what)
    return { op: 'cancel-job', ...jobNameOf(queue, cancelJob) }
  }
  if ('deleteJob' in fields) {
    const { queue, deleteJob } = checked(DeleteJobChange, value, what)
    return { op: 'delete-job', ...jobNameOf(queue, deleteJob) }
  }
  if ('publish' in fields) {
    const { publish, event, data } = checked(PublishChange, value, what)
    return {
      op: 'publish',
      queue: queueNameOf(publish),
      event: nameOf('event', event),
      json: texts[data as number] as string,
    }
  }
  if ('delete' in fields) return { op: 'delete', key: keyOf(checked(DeleteChange, value, what).delete, what) }
  if (!('extend' in fields)) {
    const [first] = typeof value === 'object' ? Object.keys(fields) : []
    const found = first === undefined ? '' : `: it begins with ${quoted(first)}`
    throw new Refusal(
      'invalid-command',
      `${what} has none of the fields set, delete, extend, addJob, finishJob, takeJobs, drawNumber, updateJob, sendMessage, cancelJob, deleteJob and publish${found}.`,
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

function keyOf(key: string, what: string): string {
  const problem = keyProblem(key)
  if (problem !== null) throw new Refusal('invalid-parameter', `${what} has a key that ${problem}.`)
  return key
}
