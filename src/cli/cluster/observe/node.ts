// Asks the running node of a service, on its own machine.

import { readFile } from 'node:fs/promises'
import { type Client, createClient, type Status } from '../../../js/client/client.ts'
import { loadClientConfig, loadInstanceConfig } from '../../../server/config/config.ts'
import { failsHandshakes } from '../../../server/status/member-state.ts'
import { outageOf } from '../../../server/status/outage.ts'
import { type ServiceLayout, unitProperties } from '../service.ts'
import type { RunningNode } from './report.ts'

/** Uses the address with which the process has started, because the settings may have changed since. */
export async function withOwnNode<T>(
  service: ServiceLayout,
  use: (client: Client, status: Status) => Promise<T>,
): Promise<T> {
  const { MainPID: pid } = await unitProperties(service.unit)
  const variables = await readFile(`/proc/${pid}/environ`, 'utf8').catch(() => '')
  if (variables === '') throw new Error('The node does not run.')
  const { api } = loadClientConfig({ API_LISTEN: /(?:^|\0)API_LISTEN=([^\0]*)/.exec(variables)?.[1] }, '/')
  const { apiToken, node } = loadInstanceConfig(service.name)
  const client = createClient({ url: api, retryUnreachable: false, ...(apiToken !== null && { token: apiToken }) })
  try {
    const status = await client.status({ timeoutMs: 10_000 })
    if (status.cluster !== (node?.cluster ?? status.cluster))
      throw new Error(`The cluster ${status.cluster} answers at ${api}. Give each service its own API_LISTEN.`)
    return await use(client, status)
  } finally {
    await client.close()
  }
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
