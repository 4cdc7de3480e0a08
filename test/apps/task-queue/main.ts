// Options: --name a1 --port 8080 --hook-port 8090 --sidecar URL --folder .

import { parseArgs } from 'node:util'
import { startService } from './service.ts'

const option = (value: string) => ({ type: 'string', default: value }) as const
const addresses = { sidecar: option('http://127.0.0.1:4001'), port: option('8080'), 'hook-port': option('8090') }
const { values } = parseArgs({ options: { name: option('app'), folder: option('.'), ...addresses } })
process.once('SIGTERM', await startService(values))
