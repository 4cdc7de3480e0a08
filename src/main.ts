#!/usr/bin/env node
// Entry point. `raft-sidecar run` starts a node, and every other command goes to the command line. Each part is loaded
// only when it is needed, so that a command answers quickly, and an old Node can still say that it is too old.

import { inspect } from 'node:util'
import { isOlder, neededNode } from './common/package.ts'
import { windowsRefusal } from './common/windows.ts'
import { exitCodes, FatalError } from './server/base/errors.ts'
import { goesToJournal } from './server/config/service-manager.ts'

const isNode = process.argv[2] === 'run' && process.argv.length === 3

/** Checks the version of Node.js, and then runs a sidecar node or a command of the command line. */
async function main(): Promise<void> {
  const { node } = process.versions
  if (isOlder(node, neededNode)) {
    const advice = 'Install a newer one, for example from https://nodejs.org'
    throw new FatalError(
      exitCodes.configuration,
      `Node.js ${neededNode} or later is needed, and this is ${node}. ${advice}`,
    )
  }
  if (isNode) {
    const refusal = windowsRefusal('start a node')
    if (refusal !== null) throw new FatalError(exitCodes.configuration, refusal)
    const { runSidecar } = await import('./server/sidecar/sidecar.ts')
    await runSidecar()
    return
  }
  if (process.argv[2] === '--heap-flag') {
    const { heapFlag } = await import('./server/sidecar/heap-flag.ts')
    console.log(heapFlag())
    return
  }
  if (process.argv[2] === '--agent') {
    const { runAgent } = await import('./cli/cluster/agent.ts')
    process.exitCode = await runAgent(process.argv.slice(3))
    return
  }
  const { runCommandLine } = await import('./cli/program.ts')
  const { terminalEnvironment } = await import('./cli/environment.ts')
  const environment = terminalEnvironment(async (...given) =>
    (await import('./cli/offline/ask-nodes.ts')).askNodes(...given),
  )
  process.exitCode = await runCommandLine(process.argv, environment)
}

main().catch((error: unknown) => {
  // An expected error is one line that says how to fix it. A bug is printed with its stack.
  const isExpected = error instanceof FatalError
  const text = isExpected ? `raft-sidecar: ${error.message}` : inspect(error)
  // The journal stores each line with its own priority; 3 is an error.
  console.error(goesToJournal(2) ? text.replace(/^/gm, '<3>') : text)
  const exitCode = isExpected ? error.exitCode : exitCodes.software
  // `raft-sidecar run` fails here only before its code is loaded. server/sidecar/ending.ts handles later failures.
  if (isNode && !process.stdout.isTTY)
    console.log(JSON.stringify({ level: 'fatal', time: new Date(), event: 'fatal', exitCode, msg: text }))
  process.exit(exitCode)
})
