// Answers for paths and methods that do not exist: 405 with `Allow` where only the method is wrong, otherwise 404.

import type { FastifyInstance } from 'fastify'
import { type ProblemDetails, Refusal } from './problem.ts'

/** The text and reason of the 404 answer that an HTTP server gives for an unknown path. */
export type MissingPath = Required<Pick<ProblemDetails, 'detail' | 'reason'>>

/** Installs the 404 and 405 answers. Call it before any route is added, because it collects the routes' methods. */
export function addNotFound(app: FastifyInstance, { detail, reason }: MissingPath): void {
  const known: { readonly pattern: RegExp; readonly methods: readonly string[] }[] = []
  app.addHook('onRoute', ({ url, method }) => {
    const pattern = new RegExp(`^${url.replace(/:[a-z]+/g, '[^/]+').replace('*', '.*')}$`)
    known.push({ pattern, methods: [method].flat() })
  })
  app.setNotFoundHandler((request, reply) => {
    const path = request.url.replace(/\?.*$/s, '')
    const allowed = known.flatMap(({ pattern, methods }) => (pattern.test(path) ? methods : []))
    if (allowed.length === 0) throw new Refusal('not-found', detail, { reason })
    const allow = [...new Set(allowed)].sort().join(', ')
    reply.header('allow', allow)
    throw new Refusal('method-not-allowed', `This path takes ${allow}, not ${request.method}.`)
  })
}
