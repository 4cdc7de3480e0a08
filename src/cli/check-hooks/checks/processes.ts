// Several processes behind one port, as under node:cluster, PM2 or gunicorn. If each has a state of its own, each gets
// only a part of the commands. A connection stays with one process, so only new connections show the others.

import { Failure } from '../finding.ts'
import type { Subject } from '../subject.ts'

/** They are opened together, because one idle process would otherwise accept them all. */
const connections = 16

/** The application must have applied commands, and must report its position. */
export async function expectOneState({ hooks }: Subject): Promise<void> {
  const usual = await hooks.position()
  // A request may fail because another one holds a lock. Other checks report a server that takes no second connection.
  const answers = await Promise.allSettled(Array.from({ length: connections }, () => hooks.position({ apart: true })))
  for (const answer of answers) {
    if (answer.status === 'rejected' || answer.value === usual) continue
    throw new Failure(
      `The application reports position ${usual} on one connection and ${answer.value} on another, so several processes share the port, each with its own state: serve this port from one process`,
    )
  }
}
