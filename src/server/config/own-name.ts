// Debian maps a machine's own name to 127.0.1.1 in /etc/hosts. A listener at that name would accept no connection from
// other machines.

import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { createServer, isIP } from 'node:net'
import { type Address, isLoopback, parseAddress } from './address.ts'
import type { Config } from './config.ts'

/**
 * The same settings, but listeners at a name that only this machine maps to loopback listen on all addresses. Peers and
 * clients already need credentials there, because the name is not `localhost`. `[::]` stands for all addresses, also
 * where the kernel has no IPv6.
 */
export async function withReachableListeners(config: Config): Promise<Config> {
  const { peerListen, apiListen, statusListen } = config
  return {
    ...config,
    peerListen: await reachable(peerListen, config),
    apiListen: apiListen.kind === 'unix' ? apiListen : { kind: 'tcp', ...(await reachable(apiListen, config)) },
    statusListen: statusListen && (await reachable(statusListen, config)),
  }
}

async function reachable({ host, port }: Address, config: Config): Promise<Address> {
  if (host !== '::' && !(await isOwnName(host, config))) return { host, port }
  return { host: (await canListen('::')) ? '::' : '0.0.0.0', port }
}

async function isOwnName(host: string, config: Config): Promise<boolean> {
  // `localhost` is meant for this machine alone.
  return isIP(host) === 0 && !isLoopback(host) && (await isHere(host)) && !(await isLocalCluster(config))
}

/** The kernel may have no IPv6. A service may not ask it for its network interfaces. */
async function canListen(host: string): Promise<boolean> {
  const server = createServer().listen(0, host)
  try {
    await once(server, 'listening')
    return true
  } catch {
    return false
  } finally {
    server.close()
  }
}

/** Whether another node is on this machine, too. It may use the same port at another name. */
async function isLocalCluster({ nodeId, members, join }: Config): Promise<boolean> {
  const others = members?.filter(({ id }) => id !== nodeId).map(({ peerAddress }) => parseAddress(peerAddress)) ?? join
  const areHere = await Promise.all((others ?? []).map((address) => address !== null && isHere(address.host)))
  return areHere.includes(true)
}

/** Looks the name up as a listener does, which also reports a name that is unknown. */
async function isHere(host: string): Promise<boolean> {
  const found = await lookup(host).catch(() => null)
  return found !== null && isLoopback(found.address)
}
