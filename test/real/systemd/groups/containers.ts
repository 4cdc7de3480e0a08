// Runs the files in scripts/containers/ without a container engine. Each machine carries out the Dockerfile. It then
// starts the command as process 1, with the user and the settings of the files, and with a read-only root directory.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { load, loadAll } from 'js-yaml'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import { archive } from '../machines/releases.ts'
import type { World } from '../world.ts'

type Variables = Readonly<Record<string, string>>

interface Service {
  readonly environment: Variables
  readonly healthcheck: { readonly test: readonly string[] }
  readonly volumes: readonly string[]
}

interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string }
}

interface PodContainer {
  readonly env: readonly { readonly name: string; readonly value?: string }[]
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[]
  readonly volumeMounts: readonly [{ readonly mountPath: string }]
  readonly startupProbe: Probe
  readonly livenessProbe: Probe
  readonly readinessProbe?: Probe
}

interface StatefulSet {
  readonly metadata: { readonly name: string }
  readonly spec: {
    readonly serviceName: string
    readonly template: {
      readonly spec: {
        readonly securityContext: { readonly fsGroup: number }
        readonly containers: readonly [PodContainer]
      }
    }
  }
}

const read = (name: string) => readFileSync(new URL(`../../../../scripts/containers/${name}`, import.meta.url), 'utf8')
const secrets: Variables = { PEER_SECRET: `peer_${'A'.repeat(43)}`, API_TOKEN: 'a-token-for-this-test' }

export async function checkCompose(world: World): Promise<void> {
  const machines = world.members
  await world.boot()
  // js-yaml leaves a merge key as it is.
  const merged = <Value>({ '<<': base, ...own }: Record<string, unknown>) => ({ ...Object(base), ...own }) as Value
  const text = read('compose.yaml').replace(/\$\{(\w+):\?.*\}/g, (_, name) => String(secrets[name]))
  const { services } = load(text) as { readonly services: Record<string, Record<string, unknown>> }
  const containers = []
  for (const machine of machines) {
    const { environment, healthcheck, volumes } = merged<Service>(Object(services[machine.name]))
    const container = await Container.build(world, machine, merged(environment))
    await container.start(String(volumes[0]?.split(':')[1]))
    containers.push({ container, check: healthcheck.test.slice(1).join(' ') })
  }
  for (const { container, check } of containers)
    await until('a healthy container', async () => (await container.exec(check).catch(() => null)) !== null)
  await containers[0]?.container.exec('raft-sidecar set greeting hello')
  assert.equal(await containers[2]?.container.exec('raft-sidecar get greeting'), '"hello"')
  for (const { container } of containers) await container.stop()
}

export async function checkStatefulSet(world: World): Promise<void> {
  const machines = world.members
  await world.boot()
  const { metadata, spec } = loadAll(read('statefulset.yaml')).at(-1) as StatefulSet
  const { containers: templates, securityContext } = spec.template.spec
  const [{ env, ports, volumeMounts, startupProbe, livenessProbe, readinessProbe }] = templates
  const [{ mountPath }] = volumeMounts
  const passes = async ({ address }: Machine, { httpGet }: Probe) => {
    const port = ports.find(({ name }) => name === httpGet.port)?.containerPort
    return (await fetch(`http://${address}:${port}${httpGet.path}`).catch(() => null))?.ok === true
  }
  const hosts = machines.map(({ address }, at) => `${address} ${metadata.name}-${at}.${spec.serviceName}`)
  const containers = []
  for (const [at, machine] of machines.entries()) {
    // The only variable without a value is the name of the Pod.
    const given = Object.fromEntries(env.map(({ name, value = `${metadata.name}-${at}` }) => [name, value]))
    const container = await Container.build(world, machine, { ...secrets, ...given })
    await machine.sh(`echo '${hosts.join('\n')}' >>/etc/hosts`)
    // This is how Kubernetes hands over a new volume.
    await machine.sh(`install -d -o 0 -g ${securityContext.fsGroup} -m 2775 ${mountPath} ${mountPath}/lost+found`)
    await container.start(mountPath)
    containers.push(container)
  }
  for (const machine of machines) await until(`${machine.name} to start`, () => passes(machine, startupProbe))

  const [n1] = world.machines
  for (const container of containers.slice(1)) await container.stop()
  await until('n1 to miss its majority', async () => !(await passes(n1, startupProbe)))
  for (const probe of [livenessProbe, readinessProbe])
    assert.ok(probe === undefined || (await passes(n1, probe)), 'a Pod without a majority stays in its Service')
  await containers[1]?.start(mountPath)
  await containers[1]?.exec('raft-sidecar status --wait')
}

class Container {
  readonly #machine: Machine
  /** Runs the rest of a command line as the user of the image, and with its variables. */
  readonly #prefix: string
  readonly #command: string

  private constructor(machine: Machine, prefix: string, command: string) {
    this.#machine = machine
    this.#prefix = prefix
    this.#command = command
  }

  static async build(world: World, machine: Machine, variables: Variables): Promise<Container> {
    await machine.receive(world.pathOf(archive))
    const lines = read('Dockerfile').match(/^[A-Z]+ .*/gm) ?? []
    const all = (name: string) =>
      lines.flatMap((line) => (line.startsWith(`${name} `) ? [line.replace(/\S+ /, '')] : []))
    for (const line of lines) {
      if (line.startsWith('ADD ')) await machine.sh(line.replace(/ADD (\S+) (\S+)/, 'tar -xf /root/$1 -C $2'))
      else if (line.startsWith('RUN ')) await machine.sh(line.replace('RUN ', ''))
      else assert.match(line, /^(FROM debian:|ENV|USER|VOLUME|EXPOSE|ENTRYPOINT|CMD)/, 'the test knows the instruction')
    }
    const [user, group] = String(all('USER')[0]).split(':')
    assert.ok(Number(user) > 0)
    const settings = [...all('ENV'), ...Object.entries(variables).map(([name, value]) => `${name}=${value}`)]
    const unprivileged = `setpriv --reuid=${user} --regid=${group} --clear-groups --no-new-privs --bounding-set=-all`
    const prefix = `${unprivileged} env -i PATH=/usr/local/bin:/usr/bin:/bin ${settings.join(' ')}`
    const command = [...all('ENTRYPOINT'), ...all('CMD')].flatMap((words) => JSON.parse(words)).join(' ')
    return new Container(machine, prefix, command)
  }

  async start(volume: string): Promise<void> {
    const properties = `-p ReadOnlyPaths=/ -p ReadWritePaths=${volume}`
    const service = `systemd-run --quiet --unit raft-sidecar-container ${properties}`
    await this.#machine.sh(`${service} unshare --pid --fork --mount-proc ${this.#prefix} ${this.#command}`)
  }

  exec(command: string): Promise<string> {
    return this.#machine.sh(`${this.#prefix} ${command}`)
  }

  /** Only process 1 gets SIGTERM, which must end the node in good order. */
  async stop(): Promise<void> {
    const show = (property: string) => this.#machine.sh(`systemctl show -P ${property} raft-sidecar-container`)
    await this.#machine.sh(`kill $(pgrep --parent ${await show('MainPID')})`)
    await until('the container to end', async () => (await show('MainPID')) === '0')
    assert.equal(await show('Result'), 'success')
  }
}
