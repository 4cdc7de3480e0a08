// A job, a schedule, a lock and a key. Run it with: npx raft-sidecar dev -- node mails.mjs

import { createClient } from 'raft-sidecar/client'

const raft = createClient() // the sidecar on this machine
const mails = raft.queue('mails')
mails.work(async (job) => `sent to ${job.data.to}`, { slots: 20 }) // in any number of processes

const { id } = await mails.add({ to: 'user@example.com' })
console.log(await mails.result(id)) // prints: sent to user@example.com

await raft.schedule('digest', { cron: '0 3 * * *', job: { queue: 'mails', data: { to: 'team@example.com' } } })
await raft.lock('reports', () => raft.kv.set('report', 'written by one machine'))
await raft.close()
