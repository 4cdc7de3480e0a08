// Adds jobs that have parents or children. A child and its entry in its parent are added in one transaction.
//
// A flow that needs several transactions is added with one more signal in each job, so nothing of it can start. Those
// signals are sent after the last part. So a refused flow never runs, and no parent starts before all its children
// exist. If the process dies in between, the jobs stay blocked. Adding the flow again with the same ids completes it.

import type { IQueueBackend, JobJson } from 'bullmq'
import { maxChanges } from '../../protocol/transaction-limits.ts'
import { planDeduplication } from '../deduplication.ts'
import { refusals } from '../errors.ts'
import { patiently } from '../options.ts'
import { type Fields, type Plan, transactionJson } from '../plan.ts'
import { additionOf, type JobRecord } from '../records.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'
import {
  conditionOn,
  entryName,
  entryOf,
  inGroups,
  type JobName,
  keyOf,
  parentNamed,
  updateOf,
} from './dependencies.ts'
import { removeTree } from './flow-removal.ts'
import { placeOfParent, planSignal } from './flows.ts'

interface Node extends JobName {
  readonly job: JobJson
  readonly parent: JobName | undefined
  readonly addition: Fields & { readonly meta?: Fields }
  /** False for a random id. */
  readonly mayExist: boolean
}

/** The id of the job that stands for the node, or the code with which Redis refuses it. */
type Outcome = string | typeof missingParent | typeof otherParent
const missingParent = -5
const otherParent = -7

const restOfFlow = 'awaits:the rest of its flow'
/** The limit for one transaction. */
const maxLength = 256 * 1024

export const flowAdding = {
  async addFlow(queue, entries) {
    const nodes = entries.map((entry) => nodeOfEntry(queue, entry))
    return (await addNodes(queue, nodes)).map((outcome): [null, Outcome] => [null, outcome])
  },
} satisfies Methods

/** Adds a job with `parent`. Resolves with the id. Other adds of the queue wait meanwhile. */
export async function addChild(queue: SidecarQueue, job: JobJson, givenId: string | undefined): Promise<string> {
  // The parent names its child in the transaction that adds it, so the number is needed earlier.
  const id = givenId ?? ((await queue.change({ drawNumber: queue.storeName }))[0]?.id as string)
  const [outcome] = await addNodes(queue, [nodeOf(queue, job, id, true)])
  if (typeof outcome === 'string') return outcome
  throw (outcome === missingParent ? refusals.missingParent : refusals.otherParent)(job.parentKey ?? '', 'addJob')
}

function nodeOfEntry(from: SidecarQueue, entry: Parameters<IQueueBackend['addFlow']>[0][number]): Node {
  const { jobData, jobId, parentKeyOpts, prefix = from.prefix, queueName } = entry
  const { jobId: givenId, priority, delay } = jobData.opts
  const node = nodeOf(from.sibling(`${prefix}:${queueName}`), jobData, jobId, Boolean(givenId))
  if (!parentKeyOpts.addToWaitingChildren) return node
  return {
    ...node,
    addition: { ...node.addition, toFront: undefined, toBack: undefined, ...placeOfParent(Boolean(priority || delay)) },
  }
}

function nodeOf(queue: SidecarQueue, job: JobJson, id: string, mayExist: boolean): Node {
  const parent = job.parent && parentNamed(queue, job.parent)
  return { queue, id, job, parent, addition: additionOf(queue.storeName, job, id), mayExist }
}

/** Each parent comes before its children. */
async function addNodes(queue: SidecarQueue, nodes: readonly Node[]): Promise<readonly Outcome[]> {
  const parts = partsOf(nodes)
  const added: Part[] = []
  try {
    for (const ofPart of parts) added.push(await addPart(queue, ofPart, parts.length > 1))
  } catch (error) {
    // What this cannot remove stays blocked.
    await discard(added.flatMap((part) => part.created)).catch(() => {})
    throw error
  }
  await release(
    queue,
    added.flatMap((part) => part.held),
  )
  return added.flatMap((part) => part.outcomes)
}

/** Two nodes with the same id or deduplication id are in different parts, so that the second one finds the first. */
function partsOf(nodes: readonly Node[]): readonly (readonly Node[])[] {
  const parts: Node[][] = []
  let [changes, length, subjects] = [0, 0, new Set<string>()]
  for (const node of nodes) {
    const { job, queue, parent, mayExist } = node
    const own = [keyOf(node), ...(job.deduplicationId ? [`${queue.storeName} ${job.deduplicationId}`] : [])]
    const ownChanges = 1 + (mayExist ? 1 : 0) + (job.deduplicationId ? 5 : 0)
    const ownLength = Buffer.byteLength(JSON.stringify(node.addition))
    const needed = () => ownChanges + (parent === undefined || subjects.has(keyOf(parent)) ? 0 : 1)
    const isFull = changes + needed() > maxChanges || length + ownLength > maxLength
    if (parts.length === 0 || isFull || own.some((subject) => subjects.has(subject))) {
      parts.push([])
      ;[changes, length, subjects] = [0, 0, new Set()]
    }
    parts.at(-1)?.push(node)
    changes += needed()
    length += ownLength
    for (const subject of parent === undefined ? own : [...own, keyOf(parent)]) subjects.add(subject)
  }
  return parts
}

async function addPart(queue: SidecarQueue, nodes: readonly Node[], holdsJobs: boolean): Promise<Part> {
  const { value: part, results } = await queue.optimistically(async (plan, round) => {
    const planned = new Part(plan, round, holdsJobs)
    await planned.addAll(nodes)
    return planned
  })
  // A crowded store deletes ended jobs and keeps their ids. Such a child was not added, and will never end again.
  for (const node of part.created.filter((each) => results[part.positionOf(each)]?.existed)) {
    const plan: Plan = { if: [], changes: [] }
    if (node.parent !== undefined) planSignal(node.parent, keyOf(node), plan)
    await queue.transact({ ...plan, changes: [...plan.changes, node.queue.event('duplicated', { jobId: node.id })] })
  }
  return part
}

/** One change of a job. It collects entries, because a transaction changes each job only once. */
interface Edit {
  readonly position: number
  readonly meta: Record<string, unknown>
  readonly deleteMeta: string[]
}

/** The plan for some nodes. Round 0 assumes that they are new and that their parents exist, and so reads no job. */
class Part {
  readonly outcomes: Outcome[] = []
  readonly created: Node[] = []
  /** The jobs that wait for the rest of their flow. */
  readonly held: Node[] = []
  readonly #plan: Plan
  readonly #round: number
  readonly #holdsJobs: boolean
  readonly #edits = new Map<string, Edit>()
  readonly #records = new Map<string, Promise<JobRecord | null>>()
  /** The keys of the nodes that were not added, so that their children are not added either. */
  readonly #refused = new Set<string>()

  constructor(plan: Plan, round: number, holdsJobs: boolean) {
    this.#plan = plan
    this.#round = round
    this.#holdsJobs = holdsJobs
  }

  async addAll(nodes: readonly Node[]): Promise<void> {
    if (this.#round > 0) await Promise.all(nodes.map((node) => node.mayExist && this.#read(node)))
    for (const node of nodes) {
      const outcome = await this.#add(node)
      if (outcome === missingParent) this.#refused.add(keyOf(node))
      this.outcomes.push(outcome)
    }
  }

  positionOf(node: Node): number {
    return this.#edits.get(keyOf(node))?.position ?? -1
  }

  async #add(node: Node): Promise<Outcome> {
    const { queue, id, job, parent, addition } = node
    if (parent !== undefined && !(await this.#exists(parent))) return missingParent
    const record = node.mayExist && this.#round > 0 ? await this.#read(node) : null
    if (record !== null) return await this.#addAgain(node, record)
    if (node.mayExist) this.#plan.if.push(conditionOn(node, { missing: true }))
    const holder = await planDeduplication(queue, job, id, this.#plan)
    if (holder !== undefined) return holder
    const meta = { ...addition.meta, ...(this.#holdsJobs && { [restOfFlow]: true }) }
    this.#edits.set(keyOf(node), { position: this.#plan.changes.push({ ...addition, meta }) - 1, meta, deleteMeta: [] })
    this.created.push(node)
    if (this.#holdsJobs) this.held.push(node)
    if (parent !== undefined) Object.assign(this.#editOf(parent).meta, entryOf('unprocessed', keyOf(node)))
    return id
  }

  /** A job that exists gets the parent, unless it has another one. */
  async #addAgain(node: Node, { state, result, meta = {} }: JobRecord): Promise<Outcome> {
    const { queue, id, job, parent } = node
    const key = keyOf(node)
    if (parent !== undefined) {
      const earlier = meta.parent && parentNamed(queue, meta.parent)
      if (earlier !== undefined && keyOf(earlier) !== keyOf(parent) && (await this.#read(earlier)) !== null)
        return otherParent
      // Its state says whether its finish will still tell the parent.
      this.#plan.if.push(conditionOn(node, { state, lacksMeta: earlier === undefined ? 'parent' : undefined }))
      this.#editOf(node).meta.parent = job.parent
      const edit = this.#editOf(parent)
      Object.assign(edit.meta, state === 'done' ? entryOf('processed', key, result) : entryOf('unprocessed', key))
      if (state === 'done') edit.deleteMeta.push(entryName('unprocessed', key))
    }
    if (restOfFlow in meta) this.held.push(node)
    this.#plan.changes.push(queue.event('duplicated', { jobId: id }))
    return id
  }

  async #exists(job: JobName): Promise<boolean> {
    if (this.#edits.has(keyOf(job))) return true
    if (this.#refused.has(keyOf(job)) || (this.#round > 0 && (await this.#read(job)) === null)) return false
    // Its condition is needed even if the child is deduplicated.
    this.#editOf(job)
    return true
  }

  /** As on Redis, a new child does not block a parent that is waiting or delayed. */
  #editOf(job: JobName): Edit {
    const known = this.#edits.get(keyOf(job))
    if (known !== undefined) return known
    const patch = { meta: {}, deleteMeta: [] }
    this.#plan.if.push(conditionOn(job))
    const edit = { ...patch, position: this.#plan.changes.push(updateOf(job, { ...patch, keepState: true })) - 1 }
    this.#edits.set(keyOf(job), edit)
    return edit
  }

  #read(job: JobName): Promise<JobRecord | null> {
    const record = this.#records.get(keyOf(job)) ?? job.queue.job(job.id)
    this.#records.set(keyOf(job), record)
    return record
  }
}

/** The flow is complete, so this never gives up. Its transactions are sent together, and so share requests. */
async function release(queue: SidecarQueue, jobs: readonly JobName[]): Promise<void> {
  async function send(some: readonly JobName[]): Promise<void> {
    const changes = some.map((job) => updateOf(job, { deleteMeta: [restOfFlow] }))
    const line = transactionJson({ if: some.map((job) => conditionOn(job)), changes })
    const { failed } = await queue.connection.transactions.send(line, patiently)
    // That job was removed meanwhile.
    if (failed !== undefined && some.length > 1) await send(some.toSpliced(failed.condition, 1))
  }
  const unique = [...new Map(jobs.map((job) => [keyOf(job), job])).values()]
  const starts = Array.from({ length: Math.ceil(unique.length / maxChanges) }, (_, at) => at * maxChanges)
  await Promise.all(starts.map((start) => send(unique.slice(start, start + maxChanges))))
}

async function discard(created: readonly Node[]): Promise<void> {
  const keys = new Set(created.map(keyOf))
  const roots = created.filter(({ parent }) => parent === undefined || !keys.has(keyOf(parent)))
  await inGroups(roots, (root) => removeTree(root, (key) => keys.has(key)))
}
