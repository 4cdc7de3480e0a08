// The addresses of a client's nodes, from the option `url` or the environment.

const defaultUrl = 'http://127.0.0.1:4001'
/** A comma within a password or the path of a socket separates nothing. */
const separator = /[,\s]+(?=https?:\/\/|unix:|(?:[\w.-]+|\[[\da-f:.]+\]):\d+\/*(?:[,\s]|$))/i
const hostAndPort = /^(?!unix:)(?:[\w.-]+|\[[\da-f:.]+\]):\d+$/i

/** At least one, each once and without a trailing slash. */
export function addressesOf(url: string | readonly string[] | undefined): readonly string[] {
  const given = url ?? process.env.RAFT_SIDECAR_URL ?? ''
  const texts: readonly unknown[] = Array.isArray(given) ? given : [given]
  if (!texts.every((text) => typeof text === 'string'))
    throw new TypeError('Cannot use this `url`: give a text such as http://host:port, or a list of such texts')
  const addresses = texts.flatMap(addressesIn)
  if (addresses.length > 0) return [...new Set(addresses)]
  // With the option `fetch`, an empty address gives relative URLs.
  return [url === undefined ? defaultUrl : '']
}

export function addressesIn(list: string): readonly string[] {
  return list
    .split(separator)
    .map((text) => withScheme(text.replace(/^[,\s]+|[,\s/]+$/g, '')))
    .filter((text) => text !== '')
}

/** API_LISTEN is written as `host:port`, so people give that to a client, too. */
export function withScheme(address: string): string {
  return hostAndPort.test(address) ? `http://${address}` : address
}

/** For messages. */
export function withoutPassword(address: string): string {
  return address.replace(/\/\/.*@/s, '//')
}
