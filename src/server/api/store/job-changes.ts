// Schemas of a transaction's conditions and changes that concern jobs, and their conversion to store commands.

import { type Static, Type } from 'typebox'
import { maxHoldReasonLength } from '../../../common/workflow.ts'
import {
  type AddJob,
  type FinishJob,
  type JobCondition,
  jobStates,
  type MetaPatch,
  type TakeJobs,
  type UpdateJob,
} from '../../store/commands/job-changes.ts'
import { limits } from '../../store/commands/limits.ts'
import { checked, parseExact } from '../bodies/exact-body.ts'
import { Duration, durationOf, nameOf, queueNameOf, timeOf } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { closed, forBullMq } from '../http/schemas.ts'
import { jobFields, ownSettingsOf } from './job-options.ts'
import { askedWaitOf, holdFields, stepNameOf, waitFields } from './workflow-changes.ts'

export const Index = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
const Id = Type.String({ description: 'The id' })

/** Returns the schema of an optional string field. */
function optionalText(description: string) {
  return Type.Optional(Type.String({ description }))
}

/** Returns the schema of an optional flag whose only allowed value is `true`. */
function yes(description: string) {
  return Type.Optional(Type.Literal(true, { description }))
}

/** Schema of a job's `meta`. It allows any type, because `parseExact` replaces the value with an index into `texts`. */
const Meta = Type.Optional(
  Type.Unknown({
    description:
      'Each field of this object sets an entry of the meta, such as `progress`. `awaits:NAME` blocks a job until it is deleted. That is for the BullMQ backend. To await a webhook, send a message',
    examples: [{ progress: 50 }],
  }),
)
const patchFields = {
  meta: Meta,
  deleteMeta: Type.Optional(Type.Array(Type.String(), { description: 'Names of entries of the meta to delete' })),
}

const placeFields = {
  toFront: yes(
    forBullMq('When the job next waits, it goes before all waiting jobs of its priority. Not for a job with a group'),
  ),
  toBack: yes(forBullMq('The same, but after all of them')),
}

const Trim = Type.Object(
  { count: Type.Optional(Index), age: Type.Optional(Duration('Jobs that have ended this long ago are deleted')) },
  {
    ...closed,
    description: forBullMq(
      `If the job is done or has failed for good: only the newest \`count\` jobs of that state stay. One finish deletes at most about ${limits.itemsPerEntry / 2}, and frees their ids`,
    ),
  },
)

export const finishFields = {
  token: Index,
  queue: optionalText('Needed only when jobs of several queues have the same id and token'),
  result: Type.Optional(
    Type.Unknown({ description: 'The job is done. Without any other outcome, the result is null' }),
  ),
  error: optionalText(`The attempt has failed. The first ${limits.errorLength} characters are kept`),
  stack: optionalText(`With \`error\`: its stack. The first ${limits.stackLength} characters are kept`),
  retryIn: Type.Optional(Duration('With `error`: the pause before the next attempt, or `never`')),
  failedStep: optionalText(
    'With `error`: this step or its children are the cause. No attempt follows, and a retry runs them again',
  ),
  step: optionalText('With `error`: the step in which it has happened, which the record then names'),
  workDone: yes(
    'With `error`: the work has succeeded, and only its result was refused. No attempt follows, and the job has a `retryRisk`',
  ),
  release: yes('Gives the job back. This does not count as an attempt'),
  lost: yes(forBullMq('With `release`: the attempt counts, as if its worker had crashed')),
  snooze: Type.Optional(Duration('The job waits for this time. This does not count as an attempt')),
  leaveGroup: yes('With `snooze`: its group does not wait for the job, which then returns at its end'),
  resetAttempts: yes('With `snooze`: the job gets all its attempts again, and its backoff starts over'),
  held: Type.Optional(
    Type.Object(holdFields, {
      ...closed,
      description: 'With `snooze`: this worker cannot continue the workflow, so another one is preferred',
    }),
  ),
  waitForChildren: yes(
    'The job is blocked until its children have ended and its signals have come. This does not count as an attempt',
  ),
  ...waitFields,
  ...patchFields,
  ...placeFields,
  delete: yes(forBullMq('If the job is done or has failed for good, it is deleted at once, and its id is free')),
  trim: Type.Optional(Trim),
}

export const JobCheck = Type.Object(
  {
    job: Id,
    queue: Type.String(),
    token: Type.Optional(Index),
    state: Type.Optional(Type.Enum([...jobStates])),
    version: optionalText('The `version` of the job, which every change replaces'),
    lacksMeta: optionalText('Its meta has no entry with this name'),
    hasMeta: optionalText('Its meta has an entry with this name'),
    missing: yes('In place of all that: the queue has no job with this id'),
    awaits: Type.Optional(Type.Boolean({ description: forBullMq('Whether its meta has an entry `awaits:NAME`') })),
  },
  { ...closed, description: 'The job exists, runs with this token, and has this state and version, as far as given' },
)

const Parent = Type.Object(
  {
    job: Id,
    queue: Type.String(),
    token: Index,
    step: Type.String(),
    position: Type.Integer({ minimum: 0, maximum: limits.children - 1 }),
  },
  { ...closed, description: 'The running job that adds this child. Each step and position gets one child' },
)

export const AddChange = Type.Object(
  {
    addJob: Type.String({ description: 'The queue' }),
    data: Type.Unknown(),
    ...jobFields,
    ...placeFields,
    numbered: yes(forBullMq('Its id is the next number of the queue: "1", "2", and so on')),
    meta: Meta,
    parent: Type.Optional(Parent),
  },
  closed,
)
export const FinishChange = Type.Object({ finishJob: Id, ...finishFields }, closed)
export const TakeChange = Type.Object(
  {
    takeJobs: Type.String({ description: 'The queue' }),
    session: Type.String({ description: 'Id of the session whose stream gets the jobs, before or after the answer' }),
    count: Type.Integer({
      minimum: 0,
      maximum: limits.itemsPerEntry,
      description: '0 withdraws all credit that waits. Without `wait`, it also says that the worker stops',
    }),
    wait: yes(
      'If fewer than `count` jobs can start now, the rest is added to the credit of the session, which starts later jobs',
    ),
    lock: Type.Optional(
      Duration('How long its jobs start nowhere else after they were taken from a process that may still run them'),
    ),
  },
  { ...closed, description: forBullMq('Starts up to `count` jobs in the session, once, without slots') },
)
export const UpdateChange = Type.Object(
  {
    updateJob: Id,
    queue: Type.String(),
    data: Type.Optional(Type.Unknown({ description: 'For a job with saved steps or children, it needs `keepSteps`' })),
    keepSteps: Type.Optional(
      Type.Boolean({
        description:
          'With `data`. True: the saved steps, the waits and the children stay. False: the job starts over, and its children are cancelled. A done job can only start over',
      }),
    ),
    ...patchFields,
    priority: jobFields.priority,
    delay: jobFields.delay,
    at: jobFields.at,
    ...placeFields,
    retry: yes('For a failed job, or a done one whose data is kept or given: it gets all its attempts again'),
    unblock: yes(forBullMq('The job stops waiting for its signals. Their entries stay in its meta')),
    keepState: yes(forBullMq('New signals do not block it. If it is blocked already, it also waits for them')),
  },
  closed,
)
export const DrawChange = Type.Object(
  { drawNumber: Type.String({ description: 'The queue' }) },
  { ...closed, description: forBullMq('Uses up the next number of the queue, as an id for a job that is added later') },
)
export const CancelChange = Type.Object({ cancelJob: Id, queue: Type.String() }, closed)
export const DeleteJobChange = Type.Object({ deleteJob: Id, queue: Type.String() }, closed)
export const PublishChange = Type.Object(
  { publish: Type.String({ description: 'The queue' }), event: Type.String(), data: Type.Unknown() },
  {
    ...closed,
    description: forBullMq('The present listeners of the queue get the event `published`. Nothing is stored'),
  },
)

type Texts = readonly string[]

/** Validates a request's condition on a job, and converts it for the store. `what` names it in error messages. */
export function jobConditionOf(value: unknown, what: string): JobCondition {
  const { job, queue, token, state, version, lacksMeta, hasMeta, awaits, missing } = checked(JobCheck, value, what)
  if (missing && (token ?? state ?? version ?? lacksMeta ?? hasMeta ?? awaits) !== undefined)
    throw wrong('A condition with `missing` tests nothing else: leave out its other fields.')
  const names = { version: given('version', version, nameOf), lacksMeta: given('lacksMeta', lacksMeta, nameOf) }
  return {
    op: 'job',
    ...jobNameOf(queue, job),
    token,
    state,
    ...names,
    hasMeta: given('hasMeta', hasMeta, nameOf),
    awaits,
    isMissing: missing,
  }
}

/** Validates a queue name and a job id, and returns both. */
export function jobNameOf(queue: string, id: string): { readonly queue: string; readonly id: string } {
  return { queue: queueNameOf(queue), id: nameOf('id', id) }
}

/** Validates the options of a new job, and returns the store's `add` change. `json` is the job's data. */
export function additionOf(
  queue: string,
  json: string,
  options: Omit<Static<typeof AddChange>, 'addJob' | 'data'>,
  texts: Texts = [],
): AddJob {
  const { id, group, priority, name, unique, replace, maxDelay, parent } = options
  // HTTP clients drop "." and ".." from a URL path, so a retry of a job with such an id would retry all jobs.
  if (id === '.' || id === '..') throw wrong(`\`id\` is "${id}", which a path cannot hold: choose another id.`)
  if (replace && unique === undefined) throw wrong('`replace` needs `unique`: give the key of the job to replace.')
  if (maxDelay !== undefined && !replace) throw wrong('`maxDelay` needs `replace`: give both, or neither.')
  if (parent !== undefined && (id ?? unique) !== undefined)
    throw wrong(
      'A child has no `id` and no `unique`: leave them out. Its step and position keep it from being added twice.',
    )
  if (options.numbered && id !== undefined) throw wrong('`numbered` and `id` exclude each other: give one of them.')
  if ((options.toFront ?? options.toBack) && group !== undefined)
    throw wrong('The jobs of a group keep their order: leave out `toFront` and `toBack`, or `group`.')
  const { delayMs, atMs } = dueTimeOf(options)
  // A repeated request must give the same bytes after an upgrade, so new fields come last.
  return {
    op: 'add' as const,
    queue: queueNameOf(queue),
    json,
    id: given('id', id, nameOf),
    delayMs,
    atMs,
    group: given('group', group, nameOf),
    priority,
    name: given('name', name, nameOf),
    unique: given('unique', unique, nameOf),
    replace: replace || undefined,
    maxDelayMs: given('maxDelay', maxDelay, durationOf),
    settings: ownSettingsOf(options),
    meta: patchOf(options, texts),
    parent: parent && {
      ...jobNameOf(parent.queue, parent.job),
      token: parent.token,
      step: nameOf('step', parent.step),
      position: parent.position,
    },
    numbered: options.numbered,
    ...placeOf(options),
  } satisfies Record<keyof AddJob, unknown>
}

/** Validates the reported outcome of a job's attempt, and returns the store's `finish` change. */
export function finishOf(
  id: string,
  fields: Omit<Static<typeof FinishChange>, 'finishJob'>,
  texts: Texts,
  what: string,
): FinishJob {
  const { token, queue, result, error, stack, retryIn, failedStep, release, snooze, leaveGroup, waitForChildren } =
    fields
  const { workDone, resetAttempts } = fields
  if ([result, error, release, snooze, waitForChildren, fields.waits].filter((one) => one !== undefined).length > 1) {
    const outcomes = 'result, error, release, snooze, waits and waitForChildren'
    throw new Refusal('invalid-command', `${what} has more than one of ${outcomes}: give one of them.`)
  }
  if ((retryIn ?? stack ?? failedStep ?? fields.step ?? workDone) !== undefined && error === undefined) {
    const field = (['retryIn', 'stack', 'failedStep', 'step', 'workDone'] as const).find(
      (name) => fields[name] !== undefined,
    )
    throw new Refusal('invalid-command', `${what} has \`${field}\` without \`error\`: say what went wrong.`)
  }
  if (workDone && retryIn !== undefined && retryIn !== 'never')
    throw new Refusal('invalid-command', `${what} has \`workDone\`, so no attempt follows: leave out \`retryIn\`.`)
  if (resetAttempts && (snooze === undefined || fields.held))
    throw new Refusal(
      'invalid-command',
      `${what} has \`resetAttempts\`: give it with \`snooze\`, and without \`held\`.`,
    )
  if (leaveGroup && snooze === undefined)
    throw new Refusal('invalid-command', `${what} has \`leaveGroup\` without \`snooze\`: say for how long.`)
  if (fields.held && (snooze === undefined || leaveGroup))
    throw new Refusal('invalid-command', `${what} has \`held\`: give it with \`snooze\`, and without \`leaveGroup\`.`)
  if (fields.lost && !release)
    throw new Refusal('invalid-command', `${what} has \`lost\` without \`release\`: give both.`)
  if (fields.nextOutcome !== undefined && fields.waits === undefined)
    throw new Refusal('invalid-command', `${what} has \`nextOutcome\` without \`waits\`: say what the job waits for.`)
  const waits = fields.waits?.map(askedWaitOf)
  const returned = fields.lost ? 'lost' : 'released'
  const other = release ? returned : waitForChildren ? 'blocked' : (snooze ?? waits) === undefined ? null : 'snoozed'
  return {
    op: 'finish',
    id: nameOf('id', id),
    token,
    queue: queue === undefined ? undefined : queueNameOf(queue),
    outcome: other ?? (error === undefined ? 'done' : 'failed'),
    json: result === undefined ? undefined : texts[result as number],
    error: shortened(error, limits.errorLength),
    stack: shortened(stack, limits.stackLength),
    retryInMs:
      retryIn === 'never' || workDone
        ? null
        : (given('retryIn', retryIn, durationOf) ?? given('snooze', snooze, durationOf)),
    leavesGroup: leaveGroup,
    failedStep: given('failedStep', failedStep, nameOf),
    meta: patchOf(fields, texts),
    ...placeOf(fields),
    deletes: fields.delete,
    trim: fields.trim && { count: fields.trim.count, ageMs: given('age', fields.trim.age, durationOf) },
    step: given('step', fields.step, nameOf),
    waits,
    nextOutcome: fields.nextOutcome,
    held: fields.held && {
      reason: shortened(fields.held.reason, maxHoldReasonLength) as string,
      step: given('held.step', fields.held.step, (field, step) => stepNameOf(step, field)),
      forNewerWorker: fields.held.forNewerWorker,
    },
    // The entry has these at every cluster version, so that a repeat after the upgrade has the same bytes. Below their
    // version, every release ignores them.
    resetsAttempts: resetAttempts,
    isWorkDone: workDone,
  }
}

/** Validates a request to start jobs in a session, and returns the store's `take` change. */
export function takeOf(value: unknown, what: string): TakeJobs {
  const { takeJobs, session, count, wait, lock } = checked(TakeChange, value, what)
  const lockMs = lock === undefined ? undefined : durationOf('lock', lock, 0)
  return { op: 'take', queue: queueNameOf(takeJobs), session: nameOf('session', session), count, waits: wait, lockMs }
}

/** Validates a request to update a job, and returns the store's `update-job` change. */
export function updateOf(value: unknown, texts: Texts, what: string): UpdateJob {
  const change = checked(UpdateChange, value, what)
  const { updateJob, queue, data, priority, retry, unblock, keepState, delay, at } = change
  if (retry && (delay ?? at) !== undefined)
    throw wrong('`retry` takes no `delay` and no `at`: set the time afterwards.')
  if (change.keepSteps !== undefined && data === undefined)
    throw wrong('`keepSteps` needs `data`: without new data, the steps stay anyway.')
  const json = data === undefined ? undefined : texts[data as number]
  const meta = patchOf(change, texts)
  return {
    op: 'update-job',
    ...jobNameOf(queue, updateJob),
    json,
    meta,
    priority,
    ...dueTimeOf(change),
    ...placeOf(change),
    retry,
    unblock,
    keepsState: keepState,
    keepsSteps: change.keepSteps || undefined,
    clearsSteps: change.keepSteps === false || undefined,
  }
}

/** Converts `delay` and `at` to milliseconds. Throws if both are given. */
function dueTimeOf({ delay, at }: { readonly delay?: string; readonly at?: string }) {
  if (delay !== undefined && at !== undefined) throw wrong('`delay` and `at` exclude each other: give one of them.')
  return { delayMs: given('delay', delay, durationOf), atMs: given('at', at, timeOf) }
}

/** Returns the flags that move a job to the front or the back of its queue. Throws if both are set. */
function placeOf({ toFront, toBack }: { readonly toFront?: true; readonly toBack?: true }) {
  if (toFront && toBack) throw wrong('`toFront` and `toBack` exclude each other: give one of them.')
  return { toFront, toBack }
}

/** Returns the meta entries to set or delete as pairs of name and JSON. A null value deletes the entry. */
function patchOf(
  { meta, deleteMeta }: { readonly meta?: unknown; readonly deleteMeta?: readonly string[] },
  texts: Texts,
): MetaPatch | undefined {
  if (meta === undefined && deleteMeta === undefined) return undefined
  const text = texts[meta as number] ?? '{}'
  if (text[0] !== '{') throw wrong('`meta` is not a JSON object: give one, such as {"progress":50}.')
  const members = parseExact(Buffer.from(text), '`meta`', 'all')
  const set = Object.entries(members.parsed as Record<string, number>)
  const patch = [
    ...(deleteMeta ?? []).map((name) => [nameOf('deleteMeta', name), null] as const),
    ...set.map(([name, at]) => [nameOf('a name in meta', name), members.texts[at] as string] as const),
  ]
  if (patch.length <= limits.patchEntries) return patch
  throw new Refusal(
    'meta-too-large',
    `\`meta\` and \`deleteMeta\` together have more than ${limits.patchEntries} entries: use several changes, or fewer and larger entries.`,
  )
}

/** Converts an optional field with `read`. A missing field stays undefined. */
function given<Value>(name: string, text: string | undefined, read: (name: string, text: string) => Value) {
  return text === undefined ? undefined : read(name, text)
}

/** Truncates the text to `maxLength`, and replaces lone surrogates, which the cut may leave, with U+FFFD. */
function shortened(text: string | undefined, maxLength: number): string | undefined {
  return text?.slice(0, maxLength).replace(/\p{Surrogate}/gu, '\uFFFD')
}

/** Returns an `invalid-parameter` refusal with this message. */
function wrong(detail: string): Refusal {
  return new Refusal('invalid-parameter', detail)
}
