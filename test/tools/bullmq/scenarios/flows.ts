// Parents and their children.

import { type FlowJob, type Job, type JobNode, type JobsOptions, type Queue, WaitingChildrenError } from 'bullmq'
import { reaches, type Scenarios } from './scene.ts'

function node({ name }: Queue, jobId: string, data: unknown, children: FlowJob[] = [], opts: JobsOptions = {}) {
  return { queueName: name, name: jobId, data, opts: { jobId, ...opts }, ...(children.length > 0 && { children }) }
}

/** Redis keeps children in sets, so they have no order. */
function shapeOf({ job, children = [] }: JobNode): unknown {
  return { [String(job.id)]: Object.assign({}, ...children.map(shapeOf)) }
}

async function sum(job: Job): Promise<number> {
  if (job.data === 'fail') throw new Error('out of stock')
  return Object.values(await job.getChildrenValues<number>()).reduce((a, b) => a + b, job.data)
}

export const flows: Scenarios = {
  async 'a tree over two queues runs from its leaves, and parents get the results'(scene, queue) {
    const parts = await scene.queue(' parts')
    const producer = scene.flows()
    const branch = node(parts, 'branch', 10, [node(parts, 'leaf a', 100), node(queue, 'leaf b', 1000)])
    const { job: root } = await producer.add(node(queue, 'root', 1, [branch, node(parts, 'leaf c', 10_000)]))
    scene.note('tree', shapeOf(await producer.getFlow({ id: 'root', queueName: queue.name })))
    scene.note('open', (await root.getDependencies()).unprocessed?.sort())
    await scene.noteJobs('added parts', parts)
    scene.work(parts, sum)
    await reaches(parts, { completed: 2 })
    scene.note('half', await root.getDependenciesCount())
    await scene.noteJobs('waiting root', queue)
    scene.work(queue, sum)
    await reaches(queue, { completed: 2 })
    scene.note('dependencies', await root.getDependencies())
    await scene.noteJobs('completed', queue)
  },

  async 'a failed child blocks, fails or frees its parent, as its options say'(scene, queue) {
    const parts = await scene.queue(' parts')
    const options = ['none', 'failParent', 'ignoreDependency', 'removeDependency', 'continueParent']
    await scene.flows().addBulk(
      options.map((option) => {
        const opts = option === 'none' ? {} : { [`${option}OnFailure`]: true }
        return node(queue, option, 1, [node(parts, `of ${option}`, 'fail', [], opts)])
      }),
    )
    scene.work(parts, sum)
    scene.work(queue, (job) => job.getIgnoredChildrenFailures())
    await reaches(parts, { failed: 5 })
    await reaches(queue, { completed: 3, failed: 1, 'waiting-children': 1 })
    await scene.noteJobs('parents', queue)
    const child = (await parts.getJob('of none')) as Job
    await child.updateData(5)
    await child.retry()
    await reaches(queue, { completed: 4 })
  },

  async 'a running job adds children and waits for them'(scene, queue) {
    const parts = await scene.queue(' parts')
    await queue.add('parent', 1, { jobId: 'parent' })
    scene.work(queue, async (job, token = '') => {
      if (job.attemptsStarted === 1) {
        const parent = { id: 'parent', queue: job.queueQualifiedName }
        for (const data of [10, 100]) await parts.add('child', data, { parent })
      }
      if (await job.moveToWaitingChildren(token)) throw new WaitingChildrenError()
      return await sum(job)
    })
    await reaches(queue, { 'waiting-children': 1 })
    scene.work(parts, sum)
    await reaches(queue, { completed: 1 })
    await scene.noteJobs('parent', queue)
    const parent = { id: 'missing', queue: queue.qualifiedName }
    await scene.noteRefusal('a child of no parent', parts.add('orphan', 1, { parent, jobId: 'orphan' }))
  },

  async 'removing a parent removes its tree'(scene, queue) {
    // Redis emits `waiting` for each parent just before it removes it. The sidecar does not, as the manual says.
    scene.ignoreEvents()
    const tree = await scene.flows().add(node(queue, 'root', 1, [node(queue, 'branch', 1, [node(queue, 'leaf', 1)])]))
    await queue.add('other', 1, { jobId: 'other' })
    await tree.job.remove()
    await scene.noteJobs('jobs', queue)
  },

  async 'removing the last child frees its parent'(scene, queue) {
    const { children } = await scene.flows().add(node(queue, 'parent', 1, [node(queue, 'child', 1)]))
    await children?.[0]?.job.remove()
    await scene.noteJobs('jobs', queue)
  },
}
