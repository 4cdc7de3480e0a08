// `audit`: who did what.

import type { Client } from '../../js/client/client.ts'
import type { Printed } from '../sidecar-call.ts'
import type { TimeoutOption } from './commands.ts'
import { table } from './table.ts'

interface AuditOptions extends TimeoutOption {
  readonly local?: true
}

export async function* listActions(client: Client, { timeout, local }: AuditOptions): AsyncGenerator<Printed> {
  const actions = await client.audit({ timeoutMs: timeout, ...(local && { consistency: 'local' }) })
  yield* table(actions, 'No action is recorded', {
    TIME: ({ at }) => at.replace(/\.\d+Z$/, 'Z'),
    BY: ({ by }) => by,
    NODE: ({ through }) => through,
    COUNT: ({ count }) => count,
    STATE: ({ state }) => state,
    ACTION: ({ what }) => what,
  })
}
