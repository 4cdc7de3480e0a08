// A processor that BullMQ runs in a process of its own.

import { Queue, type SandboxedJob } from 'bullmq'
import { connection } from './connection.ts'

// biome-ignore lint/style/noDefaultExport: BullMQ calls the default export.
export default async function forward(job: SandboxedJob<{ to: string }>): Promise<string> {
  if (job.name === 'fail') throw new Error('failed in the sandbox')
  await job.updateProgress(50)
  await job.log('in the sandbox')
  const queue = new Queue(job.data.to, { connection })
  await queue.add('forwarded', { from: job.id })
  await queue.close()
  return 'forwarded'
}
