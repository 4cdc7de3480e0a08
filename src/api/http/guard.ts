// Access to a listener. Requests from web pages of other sites are refused, also when DNS rebinding hides them. With
// API_TOKEN, every request needs the token.

import assert from 'node:assert/strict'
import { timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import type { FastifyRequest, onRequestHookHandler } from 'fastify'
import { isLoopback } from '../../config/address.ts'
import { anonymousCaller, apiTokenCaller, type Caller, type Role } from '../../config/roles.ts'
import type { ListenTarget } from '../options.ts'
import { Refusal } from './problem.ts'

declare module 'fastify' {
  interface FastifyRequest {
    /** Read it with `callerOf`. */
    caller: Caller | null
  }
}

/**
 * The name and the role of the token that a request was sent with. API_TOKEN is named `API_TOKEN`. On a node without
 * tokens, every caller is the operator `anonymous`. Only for routes that have a role.
 */
export function callerOf(request: FastifyRequest): Caller {
  assert(request.caller !== null, 'a route without a role has no caller')
  return request.caller
}

/** Returns the hook that lets only callers with this role reach a route. */
export type Guard = (needed: Role) => onRequestHookHandler

export function createGuard(token: string | null): Guard {
  const checkToken = token === null ? null : createTokenCheck(token)
  return () => (request, _reply, next) => {
    request.caller = checkToken === null ? anonymousCaller : apiTokenCaller
    next(checkToken?.(request.headers) ?? undefined)
  }
}

const localNames: ReadonlySet<string> = new Set(['localhost', '127.0.0.1', '[::1]'])

/** Null when the request may pass. */
export type CheckSite = (headers: IncomingHttpHeaders) => Refusal | null

export function createSiteCheck(listen: ListenTarget): CheckSite {
  const loopback = 'host' in listen && isLoopback(listen.host)
  const own = 'host' in listen ? listen.host : ''
  const isLocal = (authority: string) => {
    const name = withoutPort(authority)
    return localNames.has(name) || name === own
  }
  // Caches the last accepted Host, because nearly every request has the same one.
  let lastPassed: string | null = null
  return ({ host, origin, 'sec-fetch-site': site }) => {
    // Browsers send this header also with images and links, which have no Origin.
    if (site === 'cross-site') {
      return forbidden(
        'A page of another site may not call this API: open the address directly, or call it from a program.',
      )
    }
    // Load balancers may check with HTTP/1.0 and without Host. Browsers always send one.
    if (loopback && host !== undefined && host !== lastPassed) {
      if (!isLocal(host)) {
        return forbidden(`The Host header ${JSON.stringify(host)} is not this machine: use localhost or 127.0.0.1.`)
      }
      lastPassed = host
    }
    if (origin === undefined) return null
    const authority = /^https?:\/\/([^/]+)$/i.exec(origin)?.[1]
    if (authority !== undefined && (isLocal(authority) || authority.toLowerCase() === host?.toLowerCase())) return null
    return forbidden(`A page of ${JSON.stringify(origin)} may not call this API: only pages of this machine may.`)
  }
}

/** Compares the Bearer token in constant time, so that the time does not show how much of a guess is right. */
function createTokenCheck(token: string): CheckSite {
  const expected = Buffer.from(`Bearer ${token}`)
  const given = Buffer.alloc(expected.length)
  return ({ authorization }) => {
    if (authorization !== undefined) {
      given.fill(0)
      given.write(authorization.slice(0, 7).toLowerCase() === 'bearer ' ? `Bearer ${authorization.slice(7)}` : '')
      const same = timingSafeEqual(given, expected)
      if (same && Buffer.byteLength(authorization) === expected.length) return null
    }
    return new Refusal('unauthorized', 'Send the header `Authorization: Bearer <API_TOKEN>`.')
  }
}

function withoutPort(authority: string): string {
  return authority.replace(/:[0-9]*$/, '').toLowerCase()
}

function forbidden(detail: string): Refusal {
  return new Refusal('forbidden-host', detail)
}
