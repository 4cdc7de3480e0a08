// What `raft-sidecar status` would tell an operator about a simulated node.

import type { RaftNode } from '../../src/server/node/node.ts'
import { findProblems, type Problem, type ProblemName } from '../../src/server/node/status/diagnosis.ts'

const settings = { appUrl: null, heapLimitBytes: 2 ** 40, tokenFile: null }

export function problemsOf(node: RaftNode): readonly Problem[] {
  return findProblems(node.status(), settings)
}

export function reports(node: RaftNode | null, problem: ProblemName): boolean {
  return node !== null && problemsOf(node).some(({ name }) => name === problem)
}
