// Three machines and a spare one, each with a sidecar and an application: their addresses, and how to start them.

import { drawWebhookSecret } from '../../src/common/standard-webhooks.ts'
import { compiledPath, sidecarProgram } from '../build/compile.ts'
import { freePorts } from '../harness/ports.ts'
import type { ChildPlan, Children } from './children.ts'

export interface Machine {
  readonly id: string
  readonly apiUrl: string
  readonly appUrl: string
  readonly sidecar: ChildPlan
  readonly application: ChildPlan
}

const founders = 3

/** Plans the machines. The last one is a spare, which joins the cluster when it is started. */
export async function planMachines(folder: string): Promise<Machine[]> {
  const ids = ['n1', 'n2', 'n3', 'n4']
  const ports = await freePorts(ids.length * 4)
  const address = (at: number) => `127.0.0.1:${ports[at]}`
  const members = ids.slice(0, founders).map((id, at) => `${id}=${address(at * 4)}`)
  const places = ids.slice(0, founders).map((_, at) => address(at * 4))
  const APP_SECRET = drawWebhookSecret()
  return ids.map((id, at) => {
    const apiUrl = `http://${address(at * 4 + 1)}`
    const appUrl = `http://${address(at * 4 + 2)}`
    const ownPorts = { port: ports[at * 4 + 2], 'hook-port': ports[at * 4 + 3] }
    const options = { name: id, ...ownPorts, sidecar: apiUrl, folder }
    const flags = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)])
    return {
      id,
      apiUrl,
      appUrl,
      application: {
        name: `application-${id}`,
        arguments: [compiledPath('test/apps/task-queue/main.ts'), ...flags],
        environment: { APP_SECRET },
      },
      sidecar: {
        name: `sidecar-${id}`,
        arguments: [sidecarProgram, 'run'],
        environment: {
          NODE_ID: id,
          CLUSTER: 'demo',
          ...(at < founders ? { MEMBERS: members.join(',') } : { JOIN: places.join(',') }),
          PEER_LISTEN: address(at * 4),
          DATA_DIR: 'data',
          API_LISTEN: address(at * 4 + 1),
          APP_URL: `http://${address(at * 4 + 3)}/raft`,
          APP_SECRET,
          ADVERTISE_APP_URL: appUrl,
          // A demo needs little of the disk, and starts faster.
          SEGMENT_BYTES: '2MiB',
          DISK_RESERVE_BYTES: '1MiB',
        },
      },
    }
  })
}

export function applicationOf({ application }: Machine, release: 1 | 2): ChildPlan {
  return { ...application, arguments: [...application.arguments, '--release', String(release)] }
}

export function startAll(machines: readonly Machine[], release: 1 | 2, children: Children): void {
  for (const machine of machines) children.start(applicationOf(machine, release))
  for (const machine of machines) children.start(machine.sidecar)
}
