// Asks the running node of a service, on its own machine.

import { readFile } from 'node:fs/promises'
import { type Client, createClient, type Status } from '../../../js/client/client.ts'
import type { ClientConfig } from '../../../server/config/client-config.ts'
import { loadClientConfig, loadInstanceConfig } from '../../../server/config/config.ts'
import { failsHandshakes } from '../../../server/status/member-state.ts'
import { outageOf } from '../../../server/status/outage.ts'
import { type ServiceLayout, unitProperties } from '../service.ts'
import type { RunningNode } from './report.ts'

export async function withOwnNode<T>(
  service: ServiceLayout,
  use: (client: Client, status: Status) => Promise<T>,
): Promise<T> {
  const { client, status } = await connectAsStarted(service)
  try {
    return await use(client, status)
  } finally {
    await client.close()
  }
}

/** Uses the address with which the process has started, because the settings may have changed since. */
async function connectAsStarted(service: ServiceLayout) {
  const { MainPID: pid } = await unitProperties(service.unit)
  const variables = await readFile(`/proc/${pid}/environ`, 'utf8').catch(() => '')
  if (variables === '') throw new Error('The node does not run.')
  const API_LISTEN = /(?:^|\0)API_LISTEN=([^\0]*)/.exec(variables)?.[1]
  const saved = loadInstanceConfig(service.name)
  const started = { ...saved, api: loadClientConfig({ API_LISTEN }, '/').api }
  if (API_LISTEN !== undefined || started.api === saved.api) return await connect(started)
  // systemd drops a line such as `export API_LISTEN=…`, but the node reads it from the file.
  return await connect(saved).catch(() => connect(started))
}

async function connect({ api, apiToken, node }: ClientConfig) {
  const client = createClient({ url: api, retryUnreachable: false, ...(apiToken !== null && { token: apiToken }) })
  try {
    const status = await client.status({ timeoutMs: 10_000 })
    if (status.cluster !== (node?.cluster ?? status.cluster))
      throw new Error(`The cluster ${status.cluster} answers at ${api}. Give each service its own API_LISTEN.`)
    return { client, status }
  } catch (error) {
    await client.close()
    throw error
  }
}

/** The release of this node, and of each member that it reaches. It reads only what every release has in its status. */
export function releasesIn({ id, version, members }: Status): Readonly<Record<string, string>> {
  const reached = members.flatMap(({ id, reachable, report }) => (reachable && report ? [[id, report.version]] : []))
  return { [id]: version, ...Object.fromEntries(reached) }
}

export function knowsLeader({ leader, holdsQuorum }: Status): boolean {
  return leader !== null && (!leader.self || holdsQuorum)
}

export async function describeNode(client: Client, status: Status): Promise<RunningNode> {
  const { members } = status
  const application = status.application ?? status.listener
  const answers = application?.blocked === null && (await client.ready()).ready
  return {
    role: status.role,
    hasLeader: knowsLeader(status),
    acceptsWrites: outageOf(status) !== 'writes',
    clusterVersion: status.clusterVersion,
    storeBytes: status.store?.sizeBytes ?? 0,
    reachable: members.filter(({ reachable }) => reachable).map(({ id }) => id),
    permanent: members.filter(({ report }) => report?.isPermanent).map(({ id }) => id),
    application: application ? (answers ? 'answers' : 'silent') : 'none',
    isForked: status.problems.some(({ name }) => name === 'history-forked'),
    hasExpiredCertificate: members.find(({ self }) => self)?.report?.dueCertificates?.some(failsHandshakes) === true,
  }
}
