// Adds jobs that have parents or children. A child and its entry in its parent are added in one transaction.
// partial-flows.ts keeps a flow whole that needs several transactions.

import type { IQueueBackend, JobJson } from 'bullmq'
import { maxChanges } from '../../../common/transaction-limits.ts'
import { planDeduplication } from '../deduplication.ts'
import { refusals } from '../errors.ts'
import type { ApiFields, Plan } from '../plan.ts'
import { addChangeOf, type JobRecord } from '../records.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'
import { conditionOn, entryName, entryOf, type JobName, jobUpdateOf, keyOf, parentNamed } from './dependencies.ts'
import { placeOfParent, planSignal } from './flows.ts'
import { awaitFlowOf, changesOfFlow, PartialFlow, release, restOfFlow } from './partial-flows.ts'

interface Node extends JobName {
  readonly job: JobJson
  readonly parent: JobName | undefined
  readonly addition: ApiFields & { readonly meta?: ApiFields }
  /** False for a random id. */
  readonly mayExist: boolean
}

/** The id of the job that stands for the node, or the code with which Redis refuses it. */
type Outcome = string | typeof missingParent | typeof otherParent
const missingParent = -5
const otherParent = -7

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
  return { queue, id, job, parent, addition: addChangeOf(queue.storeName, job, id), mayExist }
}

/** Each parent comes before its children. */
async function addNodes(queue: SidecarQueue, nodes: readonly Node[]): Promise<readonly Outcome[]> {
  const parts = partsOf(nodes)
  const flow = parts.length > 1 ? new PartialFlow(nodes) : undefined
  const added: Part[] = []
  try {
    for (const ofPart of parts) added.push(await addPart(queue, ofPart, flow))
    const held = added.flatMap((part) => part.held)
    await (flow === undefined ? release(held) : flow.complete(held))
  } catch (error) {
    // If this fails too, a worker settles the flow.
    await flow?.abandon().catch(() => {})
    throw error
  }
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
    const isFull = changes + needed() > maxChanges - changesOfFlow || length + ownLength > maxLength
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

async function addPart(queue: SidecarQueue, nodes: readonly Node[], flow: PartialFlow | undefined): Promise<Part> {
  const { value: part, results } = await queue.optimistically(async (plan, round) => {
    await flow?.planPart(plan, round)
    const planned = new Part(plan, round, flow)
    await planned.addAll(nodes)
    return planned
  })
  flow?.notePart(results)
  // A queue may hold ids of deleted jobs that it has kept before `wholeJobs` was set. Such a child was not added.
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
  readonly #flow: PartialFlow | undefined
  readonly #edits = new Map<string, Edit>()
  readonly #records = new Map<string, Promise<JobRecord | null>>()
  /** The keys of the nodes that were not added, so that their children are not added either. */
  readonly #refused = new Set<string>()

  constructor(plan: Plan, round: number, flow: PartialFlow | undefined) {
    this.#plan = plan
    this.#round = round
    this.#flow = flow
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
    if (record !== null)
      return await ((await this.#awaitFlowOf(node, record)) ? this.#add(node) : this.#addAgain(node, record))
    if (node.mayExist) this.#plan.if.push(conditionOn(node, { missing: true }))
    const holder = await planDeduplication(queue, job, id, this.#plan)
    if (holder !== undefined) {
      // If that removes the holder, a condition of the plan fails.
      await this.#awaitFlowOf(node, holder.record)
      return holder.id
    }
    const meta = { ...addition.meta, ...(this.#flow && { [restOfFlow]: this.#flow.key }) }
    this.#edits.set(keyOf(node), { position: this.#plan.changes.push({ ...addition, meta }) - 1, meta, deleteMeta: [] })
    this.created.push(node)
    if (this.#flow !== undefined) this.held.push(node)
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

  async #awaitFlowOf({ queue }: Node, record: JobRecord | undefined): Promise<boolean> {
    const isOutdated = await awaitFlowOf(queue, record, this.#flow)
    if (isOutdated) this.#records.clear()
    return isOutdated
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
    const edit = { ...patch, position: this.#plan.changes.push(jobUpdateOf(job, { ...patch, keepState: true })) - 1 }
    this.#edits.set(keyOf(job), edit)
    return edit
  }

  #read(job: JobName): Promise<JobRecord | null> {
    return this.#records.getOrInsertComputed(keyOf(job), () => job.queue.job(job.id))
  }
}
