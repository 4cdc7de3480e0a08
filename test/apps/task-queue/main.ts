// Options: --name a1 --port 8080 --hook-port 8090 --sidecar URL [--folder .] [--workers 4] [--lease-ms 5000]

import { parseArgs } from 'node:util'
import { createClient } from '../../../src/client/client.ts'
import { createService } from './service.ts'
import { work } from './worker.ts'

const option = (value: string) => ({ type: 'string', default: value }) as const
const texts = { name: option('app'), sidecar: option('http://127.0.0.1:4001'), folder: option('.') }
const numbers = { port: option('8080'), 'hook-port': option('8090'), workers: option('4'), 'lease-ms': option('5000') }
const { values } = parseArgs({ options: { ...texts, ...numbers } })

const stop = new AbortController()
process.once('SIGTERM', () => stop.abort())
const sidecar = createClient({ url: values.sidecar, retryUnreachable: false })
const { http, hooks, queue } = createService(sidecar, process.env.APP_SECRET)
await hooks.listen(Number(values['hook-port']))
await http.listen({ host: '127.0.0.1', port: Number(values.port), signal: stop.signal })
for (let number = 1; number <= Number(values.workers); number++) {
  const worker = { name: `${values.name}.${number}`, folder: values.folder, leaseMs: Number(values['lease-ms']) }
  void work(worker, queue, sidecar, stop.signal)
}
