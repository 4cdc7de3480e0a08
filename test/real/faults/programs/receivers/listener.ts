// A listener without any state, which records what it hears.

import { json } from 'node:stream/consumers'
import { history, node } from '../calls.ts'
import { unreadableCommand } from '../settings.ts'
import { deliveryOf, hangOrFail, type PostedBatch, type Routes } from './server.ts'

export function listener(): Routes {
  return {
    async handle(request, response) {
      const { after, missed = false, commands } = (await json(request)) as PostedBatch
      await hangOrFail()
      if (commands.some(({ command }) => command === unreadableCommand)) return response.writeHead(400).end()
      for (const [i, posted] of commands.entries())
        history.record('heard', node, { ...deliveryOf(posted), after: commands[i - 1]?.index ?? after, missed })
      return response.end('{"ok":true}')
    },
  }
}
