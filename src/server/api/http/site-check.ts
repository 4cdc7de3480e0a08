// What a browser may ask of a listener. Only the node's own pages may write. Pages of other sites may only link to what
// needs no token, also when DNS rebinding hides them.

import type { IncomingHttpHeaders } from 'node:http'
import { isLoopback } from '../../config/address.ts'
import type { TokenRole } from '../../config/roles.ts'
import type { ListenTarget } from '../options.ts'
import { Refusal } from './problem.ts'

const localNames: ReadonlySet<string> = new Set(['localhost', '127.0.0.1', '[::1]'])

export interface SiteRequest {
  readonly method: string
  readonly headers: IncomingHttpHeaders
  /** The role is missing when no route matches. */
  readonly routeOptions: { readonly config: { readonly role?: TokenRole | 'none' } }
}

/** Null when the request may pass. */
export type CheckSite = (request: SiteRequest) => Refusal | null

/** With tokens, every Host passes: a page that uses DNS rebinding has no token, and a proxy may keep its Host. */
export function createSiteCheck(listen: ListenTarget, hasTokens: boolean): CheckSite {
  const checksHost = !hasTokens && 'host' in listen && isLoopback(listen.host)
  const own = 'host' in listen ? listen.host : ''
  const isLocal = (authority: string) => {
    const name = authority.replace(/:[0-9]*$/, '').toLowerCase()
    return localNames.has(name) || name === own
  }
  // Caches the last accepted Host, because nearly every request has the same one.
  let lastPassed: string | null = null
  return (request) => {
    const { host, origin, 'sec-fetch-site': site } = request.headers
    // Load balancers may check with HTTP/1.0 and without Host. Browsers always send one.
    if (checksHost && host !== undefined && host !== lastPassed) {
      if (!isLocal(host)) {
        return forbidden(
          `The Host header ${JSON.stringify(host)} is not this machine: use localhost or 127.0.0.1, or give the node tokens.`,
        )
      }
      lastPassed = host
    }
    if (isFromProgramOrOwnPage(request.headers)) return null
    const { role } = request.routeOptions.config
    const isRead = request.method === 'GET' || request.method === 'HEAD' || request.method === 'OPTIONS'
    if (isRead && role === 'none' && request.headers['sec-fetch-dest'] === 'document') return null
    // Browsers send this header also with images and links, which have no Origin.
    if (site === 'cross-site') {
      return forbidden(
        'A page of another site may not call this API: open the address directly, or call it from a program.',
      )
    }
    // The download of a backup is a GET, but takes a snapshot.
    if (isRead && role !== 'operator' && (origin === undefined || isLocal(authorityOf(origin)))) return null
    const page = origin === undefined ? 'another origin' : JSON.stringify(origin)
    return forbidden(
      `A page of ${page} may not make this request: use the node's own page, or a program. A reverse proxy must pass on the browser's Host, with its port, in Host or X-Forwarded-Host.`,
    )
  }
}

function isFromProgramOrOwnPage(headers: IncomingHttpHeaders): boolean {
  const { origin, 'sec-fetch-site': site } = headers
  // The browser has compared the origins itself, so it does not matter what a proxy has made of Host.
  if (site === 'same-origin') return true
  if (site !== undefined && site !== 'none') return false
  if (origin === undefined) return true
  // Over plain HTTP, browsers send Sec-Fetch-Site only to their own machine. A page of another origin cannot set
  // X-Forwarded-Host, because this API grants no preflight request.
  const [forwarded] = String(headers['x-forwarded-host'] ?? '').split(',')
  const authority = authorityOf(origin)
  const defaultPort = /^https/i.test(origin) ? 443 : 80
  const hosts = [headers.host, forwarded].map((host) => host?.trim().toLowerCase())
  return authority !== '' && (hosts.includes(authority) || hosts.includes(`${authority}:${defaultPort}`))
}

/** Empty for an origin that is not a web server's. */
function authorityOf(origin: string): string {
  return /^https?:\/\/([^/]+)$/i.exec(origin)?.[1]?.toLowerCase() ?? ''
}

function forbidden(detail: string): Refusal {
  return new Refusal('forbidden-host', detail)
}
