// The hooks and a listener fit the types of Express and Fastify. This file is only compiled.

import type { Express } from 'express'
import type { FastifyInstance } from 'fastify'
import type { Hooks } from '../../../src/js/client/hooks.ts'
import type { ListenerHandler } from '../../../src/js/listener/listener.ts'

export function mount(hooks: Hooks, listener: ListenerHandler, express: Express, fastify: FastifyInstance): void {
  express.use('/raft', hooks)
  express.post('/raft/commands', listener)
  fastify.register(hooks.fastify, { prefix: '/raft' })
  fastify.register(listener.fastify, { prefix: '/raft/commands' })
}
