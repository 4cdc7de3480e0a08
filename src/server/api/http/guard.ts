// Who may call a route. On a node with tokens, a request needs a token with the role of its route, for as long as its
// answer lasts. A node without tokens accepts every request.

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import type { ServerResponse } from 'node:http'
import type { FastifyRequest, onRequestHookHandler } from 'fastify'
import {
  anonymousCaller,
  apiTokenCaller,
  includesRole,
  roles,
  type Token,
  type TokenHolder,
  type TokenRole,
} from '../../config/roles.ts'
import { Refusal } from './problem.ts'

declare module 'fastify' {
  interface FastifyRequest {
    /** Read it with `callerOf`. */
    caller: TokenHolder | null
  }
}

/**
 * The name and the role of the token that a request was sent with. API_TOKEN is named `API_TOKEN`. On a node without
 * tokens, every caller is the operator `anonymous`. Only for routes that have a role.
 */
export function callerOf(request: FastifyRequest): TokenHolder {
  assert(request.caller !== null, 'a route without a role has no caller')
  return request.caller
}

const revoked = new WeakSet<ServerResponse>()

/** Whether this node has closed the connection, because the token lost its role. The client may still be alive. */
export function wasRevoked(response: ServerResponse): boolean {
  return revoked.has(response)
}

export interface RoleGuard {
  /** Returns the hook that lets only callers with this role reach a route. */
  require(needed: TokenRole): onRequestHookHandler
}

/** For a node without tokens. */
export const noGuard = admitAll(anonymousCaller)

/** For STATUS_LISTEN, which asks for no token, and so must offer nothing that changes anything. */
export const readOnlyGuard = admitAll({ ...anonymousCaller, role: 'read' })

function admitAll(caller: TokenHolder): RoleGuard {
  return {
    require(needed) {
      assert(includesRole(caller.role, needed), `this listener cannot offer a route for the role ${needed}`)
      return (request, _reply, next) => {
        request.caller = caller
        next()
      }
    },
  }
}

export class TokenGuard implements RoleGuard {
  readonly #apiToken: readonly Token[]
  /** By the digest of the token, so that the time of a lookup does not show how much of a guess is right. */
  #callers: ReadonlyMap<string, TokenHolder> = new Map()
  /** Requests whose answer has not ended. */
  readonly #open = new Map<ServerResponse, { readonly digest: string; readonly needed: TokenRole }>()

  constructor(apiToken: string | null, tokens: readonly Token[]) {
    this.#apiToken = apiToken === null ? [] : [{ ...apiTokenCaller, token: apiToken }]
    this.renew(tokens)
  }

  /** Replaces all tokens but API_TOKEN. Closes the streams and waiting requests that would now be refused. */
  renew(tokens: readonly Token[]): void {
    // A line of the file wins, so that it can give API_TOKEN a name and a lower role.
    const all = [...this.#apiToken, ...tokens]
    this.#callers = new Map(all.map(({ name, role, token }) => [hash('sha256', token), { name, role }]))
    for (const [response, { digest, needed }] of this.#open) {
      const caller = this.#callers.get(digest)
      if (caller !== undefined && includesRole(caller.role, needed)) continue
      revoked.add(response)
      response.destroy()
    }
  }

  require(needed: TokenRole): onRequestHookHandler {
    const sufficient = needed === roles.at(-1) ? needed : `${needed} or a higher one`
    const refuse = (code: 'unauthorized' | 'forbidden-role', why: string) =>
      new Refusal(code, `This request needs a token with the role ${sufficient}, and ${why}.`, { neededRole: needed })
    return (request, { raw: response }, next) => {
      const token = /^bearer +(.+)$/i.exec(request.headers.authorization ?? '')?.[1]
      if (token === undefined)
        return next(
          refuse('unauthorized', 'has no header `Authorization: Bearer TOKEN` (in a client, the option `token`)'),
        )
      const digest = hash('sha256', token)
      const caller = this.#callers.get(digest)
      if (caller === undefined) return next(refuse('unauthorized', 'this node does not know the token that it has'))
      if (!includesRole(caller.role, needed))
        return next(refuse('forbidden-role', `the token of ${caller.name} has the role ${caller.role}`))
      request.caller = caller
      this.#remember(response, request, digest, needed)
      next()
    }
  }

  #remember(response: ServerResponse, { socket }: FastifyRequest, digest: string, needed: TokenRole): void {
    const forget = () => this.#open.delete(response)
    this.#open.set(response, { digest, needed })
    response.on('close', forget)
    if (response.socket !== null) return
    // An answer that waits for an earlier one on its connection gets no `close` when the connection ends.
    socket.setMaxListeners(0).once('close', forget)
    response.once('socket', () => socket.off('close', forget))
  }
}
