// The hooks or a listener as a Fastify plugin. It keeps Fastify from parsing their bodies. This file does not import
// Fastify. The listener imports it, so it uses only Web APIs.

/** The part of a Fastify instance (version 4 or 5) that the plugin needs. */
interface Instance<Request, Response> {
  removeAllContentTypeParsers(): void
  addContentTypeParser(
    contentType: string,
    parser: (request: unknown, payload: unknown, done: (error: Error | null, body?: unknown) => void) => void,
  ): unknown
  route(options: {
    method: string[]
    url: string
    handler: (request: { readonly raw: Request }, reply: { readonly raw: Response; hijack(): unknown }) => void
  }): unknown
}

/** For `app.register(plugin, { prefix: '/raft' })`. */
export type FastifyPlugin<Request, Response> = (instance: Instance<Request, Response>) => Promise<void>

/** `urls` are relative to the prefix. */
export function fastifyPlugin<Request, Response>(
  handle: (request: Request, response: Response) => Promise<unknown>,
  { methods, urls }: { readonly methods: readonly string[]; readonly urls: readonly string[] },
): FastifyPlugin<Request, Response> {
  return async (instance) => {
    // This affects only the plugin. The application's own routes keep their parsers.
    instance.removeAllContentTypeParsers()
    instance.addContentTypeParser('*', (_request, _payload, done) => done(null))
    for (const url of urls)
      instance.route({
        method: [...methods],
        url,
        handler: (request, reply) => {
          reply.hijack()
          void handle(request.raw, reply.raw)
        },
      })
  }
}
