// An application without a sidecar of its own. A job ends when the key with the name in its data exists.

import { hostname } from 'node:os'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'

const raft = createClient({ token: process.env.TOKEN ?? '' })
raft.queue<string>('work').work(async ({ data, attempt }) => {
  console.log(`${hostname()} has started ${data}`)
  await until(() => raft.kv.get(data))
  return attempt
})
