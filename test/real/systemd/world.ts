// What one group of steps works with: the machines, the operator with a cluster.yaml, and the clients. After each step,
// no application has been locked out, and no node has accepted a peer without TLS.

import assert from 'node:assert/strict'
import { copyFile, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { dump, load } from 'js-yaml'
import { until } from '../../../scripts/harness/until.ts'
import type { Member } from '../../../src/js/client/client.ts'
import type { ApplicationState } from '../../tools/cluster/application/main.ts'
import { checkApplicationWrites } from './machines/access.ts'
import { Clients } from './machines/clients.ts'
import type { Machine } from './machines/machine.ts'
import type { Operator } from './machines/operator.ts'
import { ProtectionWatch } from './machines/protection.ts'
import { deb } from './machines/releases.ts'
import { commandsOf, copyBackups, yamlOf, yamlToInstall } from './manual.ts'

export type Group = (world: World) => Promise<void>
export type Machines = readonly [Machine, Machine, Machine, Machine, Machine, Machine]

interface Entry {
  address?: string
  package?: string
  settings?: Record<string, string>
}

interface ClusterFile {
  name: string
  package: string
  afterBackup?: string
  backupLog?: string
  tokens?: Record<string, string>
  settings: Record<string, string>
  machines: Record<string, Entry>
}

/** The part of `cluster status --json` that the steps use. */
interface Overview {
  readonly acceptsWrites: boolean
  readonly machines: readonly {
    readonly id: string
    readonly reachable: boolean
    readonly cluster: string | null
    readonly held: string | null
    readonly old: readonly {
      readonly name: string
      readonly cluster: string | null
      readonly last: { readonly term: number; readonly index: number }
    }[]
  }[]
}

export class World {
  readonly operator: Operator
  /** They are off until a step boots them. The fourth is also the host `backup`. */
  readonly machines: Machines
  readonly clients = new Clients()
  readonly protection = new ProtectionWatch()
  /** Steps edit it. It is saved before each of the operator's commands. */
  file = load(yamlToInstall()) as ClusterFile
  /** Machines that have an application and a node. */
  members: readonly Machine[]
  readonly #packages: string
  readonly #end = new AbortController()

  private constructor(operator: Operator, machines: Machines, packages: string) {
    this.operator = operator
    this.machines = machines
    this.members = machines.slice(0, 3)
    this.#packages = packages
    for (const machine of machines) void this.protection.follow(machine, this.#end.signal)
  }

  static async open(operator: Operator, machines: Machines, packages: string): Promise<World> {
    const world = new World(operator, machines, packages)
    await operator.emptyDirectory()
    await world.giveOperator(world.pathOf(deb))
    return world
  }

  async step(title: string, run: () => Promise<unknown>): Promise<void> {
    const startedMs = performance.now()
    await run().catch((error) => {
      console.log(`  Failed in: ${title}`)
      throw error
    })
    assert.equal(this.clients.lockedOut, 0, 'no application was locked out')
    assert.deepEqual(this.protection.take(), [], 'no node has accepted a peer without TLS')
    console.log(`  ${title} (${Math.round((performance.now() - startedMs) / 1000)} s) ${this.clients.report()}`)
  }

  /** A step that fails no write, and loses none. */
  async smoothStep(title: string, run: () => Promise<unknown>): Promise<void> {
    await this.step(title, async () => {
      await run()
      await this.settled()
      if (this.clients.failedWrites > 0) assert.fail(`No write may fail: ${this.clients.report()}`)
    })
  }

  /** Path of a package of this release. */
  pathOf(name: string): string {
    return join(this.#packages, name)
  }

  async giveOperator(file: string, name = basename(file)): Promise<void> {
    await copyFile(file, join(this.operator.directory, name))
  }

  /** Adds the YAML of a section of the manual to the file. */
  edit(heading: string): void {
    const { settings, machines, ...others } = load(yamlOf(heading)) as Partial<ClusterFile>
    Object.assign(this.file, others)
    Object.assign(this.file.settings, settings)
    Object.assign(this.file.machines, machines)
  }

  entryOf({ name }: Machine): Entry {
    return this.file.machines[name] ?? assert.fail(`${name} is not in the file`)
  }

  /** Makes the cluster smaller, before it is installed. */
  useOnly(...members: readonly Machine[]): void {
    this.members = members
    this.file.machines = Object.fromEntries(members.map((machine) => [machine.name, this.entryOf(machine)]))
  }

  async save(name = 'cluster.yaml'): Promise<void> {
    await writeFile(join(this.operator.directory, name), dump(this.file))
  }

  /** Runs commands on the operator's computer, and agrees to their plans. */
  async paste(commands: string): Promise<string> {
    await this.save()
    return await this.operator.paste(commands.replace(/raft-sidecar cluster (apply|restore|recover)/g, '$& --yes'))
  }

  /** Runs a block of a section of the manual. */
  follow(heading: string, at = 0): Promise<string> {
    return this.paste(commandsOf(heading, at))
  }

  cluster(words: string): Promise<string> {
    return this.paste(`raft-sidecar cluster ${words}`)
  }

  async status(): Promise<Overview> {
    return JSON.parse(await this.cluster('status --json || [ $? = 1 ]')) as Overview
  }

  /** The command names the cause on stderr, and changes nothing. */
  async refuses(words: string, cause: RegExp): Promise<void> {
    await this.unchanged(() => assert.rejects(this.cluster(words), { stderr: cause }))
  }

  /** No node restarts during `run`, and no setting, secret or unit is written. */
  async unchanged(run: () => Promise<unknown>): Promise<void> {
    const files = "find /etc/raft-sidecar /etc/systemd/system/raft-sidecar* -type f -printf '%p %T@\\n' | sort"
    const observe = async () => [await this.pids(), await this.each(files)]
    const before = await observe()
    await run()
    assert.deepEqual(await observe(), before)
  }

  async hasNothingToDo(): Promise<void> {
    await this.unchanged(async () => assert.match(await this.cluster('apply'), /^Nothing to do\.$/m))
  }

  /** Runs a command as root on all members that are on, at the same time. */
  each(command: string): Promise<string[]> {
    return Promise.all(this.members.filter(({ isOn }) => isOn).map((machine) => machine.sh(command)))
  }

  async inTurn(command: string): Promise<void> {
    for (const machine of this.members) await machine.sh(command)
  }

  pids(): Promise<string[]> {
    return this.each('systemctl show -P MainPID raft-sidecar@orders')
  }

  async leader(): Promise<Machine> {
    const { id } = JSON.parse(await this.machines[0].sh('raft-sidecar leader --instance orders --json')) as Member
    return this.machines.find(({ name }) => name === id) ?? assert.fail(id)
  }

  async boot(machines = this.members): Promise<void> {
    await Promise.all(machines.filter(({ isOn }) => !isOn).map((machine) => machine.boot()))
  }

  /** The new machines have the names and the addresses of the lost ones. */
  async replace(...machines: readonly Machine[]): Promise<void> {
    await Promise.all(machines.map((machine) => machine.crash()))
    for (const machine of machines) await machine.loseDisk()
    await this.boot(machines)
  }

  /** Installs the deb without the operator's command. */
  async installDeb(machines = this.members, path = this.pathOf(deb)): Promise<void> {
    for (const machine of machines) await machine.receive(path)
    await Promise.all(machines.map((machine) => machine.sh(`dpkg -i /root/${basename(path)}`)))
  }

  /** Boots the host `backup`, and adds the script for copies to the file. */
  async addBackupHost(): Promise<Machine> {
    const host = this.machines[3]
    await host.boot()
    await host.sh('useradd --home-dir /var/backups copies && chown copies /var/backups')
    await this.giveOperator(copyBackups)
    this.edit('Copy to another machine')
    return host
  }

  /** Installs the cluster, and only then starts its applications and the clients. `prepare` runs on each machine. */
  async install(prepare = 'true'): Promise<void> {
    await this.step('Install', async () => {
      await this.boot()
      await this.each(prepare)
      this.edit('Run your application beside the node')
      assert.match(await this.paste(`set -e\n${commandsOf('Install')}`), /^Done\.$/m)
      await this.startApplications()
      await this.startClients()
    })
  }

  async startApplications(): Promise<void> {
    // The start fails until the token exists. Newer releases of systemd report that to a caller that waits.
    await this.each('systemctl enable --no-block --now application@orders')
  }

  /** A leader first hands over, so that HAProxy stops sending requests to its application. */
  async restartApplications(): Promise<void> {
    await this.inTurn(`raft-sidecar transfer --instance orders && sleep 1
      systemctl restart application@orders && raft-sidecar status --instance orders --wait`)
  }

  async startClients(): Promise<void> {
    this.clients.start()
    await this.settled()
  }

  /** Waits until clients can write, and every application has every acknowledged write and can write, too. */
  async settled(): Promise<void> {
    await this.clients.write(10)
    const acknowledged = [...this.clients.acknowledged.keys()]
    for (const machine of this.members) {
      await until(`the application of ${machine.name} to have every acknowledged write`, async () => {
        const applied = await appliedBy(machine).catch(() => new Set())
        return acknowledged.every((key) => applied.has(key))
      })
      await checkApplicationWrites(machine)
    }
  }

  /** Prints what the machines know about a failure. */
  async explain(): Promise<void> {
    for (const machine of this.machines.filter(({ isOn }) => isOn)) {
      const log = await machine.sh("journalctl --no-pager --lines 20 --unit 'raft-sidecar*'").catch(String)
      console.error(`\n${machine.name}\n${log}`)
    }
  }

  async close(): Promise<void> {
    this.#end.abort()
    await this.clients.stop()
    await Promise.all(this.machines.map((machine) => machine.close()))
    for (const machine of this.machines) await machine.loseDisk()
  }
}

/** Keys of the writes that the application of a machine has applied. */
export async function appliedBy({ address }: Machine): Promise<ReadonlySet<string>> {
  const { effects } = (await (await fetch(`http://${address}:8080/state`)).json()) as ApplicationState
  return new Set(effects.map(({ write }) => write.key))
}
