// npm run conformance -- http://127.0.0.1:8080/raft: checks whether a sidecar can keep an application consistent.
// Usage: conformance/options.ts.

import { main } from './conformance/main.ts'

process.exitCode = await main(process.argv.slice(2))
