// npm run fuzz: generated hostile inputs for everything that takes bytes from outside.

import { main } from './cli.ts'
import { runTarget } from './runner.ts'

if (process.send === undefined) process.exitCode = await main(process.argv.slice(2))
else await runTarget(process.argv.slice(2))
