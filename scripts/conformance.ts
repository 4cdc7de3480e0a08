// npm run conformance -- URL: runs `raft-sidecar check-hooks URL` from the source.

import { terminalEnvironment } from '../src/cli/environment.ts'
import { cliExitCodes } from '../src/cli/exit-codes.ts'
import { askNodes } from '../src/cli/offline/ask-nodes.ts'
import { runCommandLine } from '../src/cli/program.ts'

const exitCode = await runCommandLine(process.argv.toSpliced(2, 0, 'check-hooks'), terminalEnvironment(askNodes))
// Callers of this script expect 64 for wrong options, and for an application that holds data.
process.exitCode = exitCode === cliExitCodes.usage ? 64 : exitCode
