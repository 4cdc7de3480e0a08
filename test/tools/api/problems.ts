// Problems that the API can report.

import type { KnownProblem } from '../../../src/server/node/status/diagnosis.ts'

export const fullDisk: KnownProblem = {
  name: 'disk-full',
  severity: 'critical',
  member: null,
  what: 'The disk of n1 is full.',
  next: 'Free some space.',
  fails: ['storage'],
  sinceMs: Date.parse('2026-11-23T05:00:00.123Z'),
}
