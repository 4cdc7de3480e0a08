// The hooks as a Fastify plugin. It keeps Fastify from parsing their bodies. This file does not import Fastify.

import type { IncomingMessage, ServerResponse } from 'node:http'

/** The part of a Fastify instance (version 4 or 5) that the plugin needs. */
interface Instance {
  removeAllContentTypeParsers(): void
  addContentTypeParser(
    contentType: string,
    parser: (request: unknown, payload: unknown, done: (error: Error | null, body?: unknown) => void) => void,
  ): unknown
  route(options: {
    method: string[]
    url: string
    handler: (
      request: { readonly raw: IncomingMessage },
      reply: { readonly raw: ServerResponse; hijack(): unknown },
    ) => void
  }): unknown
}

/** For `app.register(hooks.fastify, { prefix: '/raft' })`. */
export type FastifyPlugin = (instance: Instance) => Promise<void>

export function fastifyPlugin(
  handle: (request: IncomingMessage, response: ServerResponse) => Promise<void>,
): FastifyPlugin {
  return async (instance) => {
    // This affects only the plugin. The application's own routes keep their parsers.
    instance.removeAllContentTypeParsers()
    instance.addContentTypeParser('*', (_request, _payload, done) => done(null))
    instance.route({
      method: ['GET', 'POST', 'PUT'],
      url: '/*',
      handler: (request, reply) => {
        reply.hijack()
        void handle(request.raw, reply.raw)
      },
    })
  }
}
