// An application that counts its commands with `createHooks`.

import { createHooks } from '../../../../../src/js/client/hooks.ts'
import { clientOptions, setup } from '../calls.ts'
import { unreadableCommand } from '../settings.ts'
import { Counter } from './counter.ts'
import { hangOrFail, type Routes } from './server.ts'

export function hooks(): Routes {
  const counter = new Counter()
  const position = () => counter.position
  const handle = createHooks({
    secret: null,
    version: setup.version,
    digest: () => String(counter.value),
    async apply(command, { index, timestampMs, schedule, version }) {
      await hangOrFail()
      if (command === unreadableCommand) throw new Error('The command is not valid Unicode')
      const dueMs = schedule === undefined ? null : Date.parse(schedule.due)
      return counter.apply({ index, command: String(command), dueMs, timestampMs, version })
    },
    position,
    snapshot: () => ({ value: counter.value }),
    restore: async (body, index) => counter.restore(index, (await body.json<{ value: number }>()).value),
    onError: clientOptions.onError,
  })
  return { handle: async (request, response) => handle(request, response), position }
}
