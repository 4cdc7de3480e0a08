// Bugs that one test plants for its own purpose. `npm run sim:bugs` does not hunt them.

import { bug, inWholeStack } from './bug.ts'

/** Begins the function with this code, and swallows its error. */
function swallowing(name: string, file: string, head: string, code: string) {
  return bug(name, file, head, `${head}\n  try { ${code} } catch {}`)
}

const tickElection = 'tickElection(s: RaftState, role: Follower | Precandidate | Candidate): void {'
const createClient = 'export function createClient<Command = unknown>(options: ClientOptions = {}): Client<Command> {'

export const testBugs = {
  realClock: swallowing('election reads the real clock', 'server/raft/election.ts', tickElection, 'Date.now()'),
  ownCrash: bug(
    'election calls a number',
    'server/raft/election.ts',
    tickElection,
    `${tickElection}\n  ;(s.nowMs as any)()`,
  ),
  laterCrash: bug(
    'election loses its role',
    'server/raft/election.ts',
    tickElection,
    `${tickElection}\n  role = null as any`,
  ),
  /** Each name is the function that the client reaches. */
  escapes: inWholeStack(
    [],
    Object.entries({
      'fs.statSync': "process.getBuiltinModule('node:fs').statSync('.')",
      'net.Socket.connect': "new (process.getBuiltinModule('node:net').Socket)().connect(1, '127.0.0.1')",
      'process.uptime': 'process.uptime()',
    }).map(([name, code]) => swallowing(name, 'js/client/client.ts', createClient, code)),
  ),
  wrongCount: bug(
    'jobs of one queue counted twice',
    'server/store/jobs/adding.ts',
    'queue.totals.added++',
    "queue.totals.added += added.queue === 'poison' ? 2 : 1",
  ),
}
