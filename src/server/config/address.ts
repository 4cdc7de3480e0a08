// Addresses to listen on, as users write them: host:port with IPv6 in brackets, or unix:/path. The parsers return null
// for invalid text.

import { BlockList, isIP, isIPv4, isIPv6 } from 'node:net'

export interface Address {
  /** A name, an IPv4 address, or an IPv6 address without brackets. */
  readonly host: string
  readonly port: number
}

export type Listen = ({ readonly kind: 'tcp' } & Address) | { readonly kind: 'unix'; readonly path: string }

/** The kernel's limit for the path of a socket (sun_path), without the closing zero. */
const maxSocketPathBytes = 107

/** With port 0, the kernel chooses a free port. It is accepted only if `minPort` allows it. */
export function parseAddress(text: string, minPort = 0): Address | null {
  const match = /^(?:\[([^\]]+)\]|([^:[\]]+)):([0-9]{1,5})$/.exec(text)
  if (match === null) return null
  const [, bracketed, plain, digits] = match
  const port = Number(digits)
  if (port > 65_535 || port < minPort) return null
  if (bracketed !== undefined) return isIPv6(bracketed) ? { host: bracketed, port } : null
  return plain !== undefined && isHost(plain) ? { host: plain, port } : null
}

export function parseListen(text: string): Listen | null {
  if (text.startsWith('unix:')) {
    const path = text.slice('unix:'.length)
    // A comment after the path does not belong to it.
    const fits = /^\/(?!.*\s[#;])[^\0]*$/.test(path) && Buffer.byteLength(path) <= maxSocketPathBytes
    return fits ? { kind: 'unix', path } : null
  }
  const address = parseAddress(text)
  return address === null ? null : { kind: 'tcp', ...address }
}

export function formatAddress(address: Address | Listen): string {
  if ('path' in address) return `unix:${address.path}`
  const { host, port } = address
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

const loopback = new BlockList()
loopback.addSubnet('127.0.0.0', 8)
loopback.addAddress('::1', 'ipv6')

/** Also recognises other spellings, such as `LOCALHOST`, `localhost.` and `0:0:0:0:0:0:0:1`. */
export function isLoopback(host: string): boolean {
  const version = isIP(host)
  if (version !== 0) return loopback.check(host, version === 6 ? 'ipv6' : 'ipv4')
  // Debian names ::1 in /etc/hosts ip6-localhost and ip6-loopback.
  return /^(?:localhost|ip6-localhost|ip6-loopback)\.?$/i.test(host)
}

/** Whether a listener at this host accepts connections to every address of the machine. */
export function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || host === '::'
}

function isHost(text: string): boolean {
  // A host of only digits and dots is an IPv4 address, so it must be a valid one.
  if (/^[0-9.]+$/.test(text)) return isIPv4(text)
  return text.length <= 253 && /^[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_.])?$/.test(text)
}
