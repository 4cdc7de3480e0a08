// Runs the runbooks one after the other on the same machines, and checks after each that no acknowledged write is
// missing, and that no node has accepted a peer without TLS.

import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { copyFile, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { compiledDirectory } from '../../../../scripts/build/compile.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { version } from '../../../../src/common/package.ts'
import type { Member, Status } from '../../../../src/js/client/client.ts'
import { checkApplicationWrites, checkClosed, checkOpen, tokenOf } from './access.ts'
import { letExpire, untilReported } from './certificates.ts'
import { Clients } from './clients.ts'
import { checkCompose, checkStatefulSet } from './containers.ts'
import { checkDeployments, programOf } from './deployments.ts'
import { checkDisks } from './disks.ts'
import {
  appliedBy,
  checkInterruptedRestores,
  checkRestores,
  checkUndo,
  firstIndex,
  type Running,
} from './going-back.ts'
import { checkSignedListener } from './listener.ts'
import { checkCopies, checkLostData } from './lost-data.ts'
import { Machine, type Site } from './machine.ts'
import { checkMistakes } from './mistakes.ts'
import { Operator } from './operator.ts'
import {
  addNpm,
  checkArchive,
  checkFiveCommands,
  checkNpm,
  checkRemoved,
  checkUndisturbed,
  nextRelease,
  type PackageCheck,
  withNpm,
} from './packages.ts'
import { checkEarlierDropIn, ProtectionWatch } from './protection.ts'
import { readRunbooks } from './runbooks.ts'

const run = promisify(execFile)
const systemd = new URL('../../../../systemd/', import.meta.url)

/** The application that the unit `application@orders` starts. */
const application = `#!/bin/sh
exec /opt/node /opt/programs/test/tools/cluster/application/main.mjs --name "$(uname -n)" --host 0.0.0.0 --journal "$STATE_DIRECTORY/journal"
`

/** The runbook Install of release 0.6, without tokens. */
const installPrevious = `copy old.tgz && each "npm install --global ./old.tgz" &&
  (umask 077 && ssh -n root@n1 raft-sidecar secret > peer.secret) && copy peer.secret &&
  each "raft-sidecar-install $name PEER_SECRET_FILE=peer.secret STATUS_LISTEN=0.0.0.0:4002 APP_URL=http://127.0.0.1:8080/raft MEMBERS=$members" &&
  each "raft-sidecar status --instance $name --wait 5m"`

/** With systemd 247, release 0.6 starts only with this drop-in. */
const helpPrevious = `systemctl --version | grep -q '^systemd 247' || exit 0
  printf '[Service]\\nUMask=0066\\n' | install -D -m 644 /dev/stdin /etc/systemd/system/raft-sidecar@.service.d/mask.conf`

interface Places {
  /** Debian without Node.js. */
  readonly image: string
  /** Debian with its own Node.js. */
  readonly imageWithNode: string
  /** Holds the packages, and gets the disks of the machines. */
  readonly directory: string
}

export function isChosen(title: string, words: readonly string[]): boolean {
  return words.length === 0 || words.some((word) => title.includes(word))
}

/** Runs the steps whose title contains one of the words, or all. */
export async function runRunbooks(places: Places, words: readonly string[]): Promise<void> {
  await run('mount', ['--make-rprivate', '/'])
  // Another run on this machine has containers with the same names.
  await run('mount', ['-t', 'tmpfs', '-o', 'X-mount.mkdir', 'tmpfs', '/run/systemd/nspawn'])
  await run('ip', ['link', 'add', 'br0', 'type', 'bridge'])
  await run('ip', ['address', 'add', '10.0.0.254/24', 'dev', 'br0'])
  for (const link of ['lo', 'br0']) await run('ip', ['link', 'set', link, 'up'])
  const test = await Scenario.prepare(places)
  try {
    await test.run(words)
  } catch (error) {
    await test.explain()
    throw error
  } finally {
    await test.close()
  }
}

class Scenario {
  readonly #site: Site & Places
  readonly #machines: readonly Machine[]
  readonly #operator: Operator
  readonly #runbooks: ReadonlyMap<string, readonly string[]>
  readonly #protection = new ProtectionWatch()
  readonly #end = new AbortController()
  #clients = new Clients()
  /** Machines that have an application and a sidecar. */
  #members: readonly Machine[]

  private constructor(
    site: Site & Places,
    machines: readonly Machine[],
    operator: Operator,
    runbooks: ReadonlyMap<string, readonly string[]>,
  ) {
    this.#site = site
    this.#machines = machines
    this.#members = machines.slice(0, 3)
    this.#operator = operator
    this.#runbooks = runbooks
  }

  static async prepare({ image, imageWithNode, directory }: Places): Promise<Scenario> {
    const npm = await run('npm', ['root', '--global'])
    const site = {
      image,
      imageWithNode,
      directory,
      mounts: {
        // Only the application uses this Node.js. It is not on the PATH, so the installer cannot find it.
        [process.execPath]: '/opt/node',
        [join(npm.stdout.trim(), 'npm')]: '/opt/npm',
        [join(compiledDirectory, 'programs')]: '/opt/programs',
      },
      files: {
        // Each image has its own key, and the operator has that of the first.
        '/root/.ssh/authorized_keys': await readFile(join(image, 'root/.ssh/authorized_keys'), 'utf8'),
        '/usr/local/bin/orders': application,
        '/etc/systemd/system/application@.service': await readFile(new URL('application@.service', systemd), 'utf8'),
      },
    }
    const machines = [1, 2, 3, 4, 5].map((number) => new Machine(site, number))
    const { preparation, blocks } = readRunbooks()
    const operator = await Operator.start(image, directory, preparation)
    for (const name of await readdir(directory))
      if (/\.(deb|tgz|tar\.gz)$/.test(name)) await copyFile(join(directory, name), join(operator.home, name))
    return new Scenario(site, machines, operator, blocks)
  }

  async run(words: readonly string[]): Promise<void> {
    const steps = this.#steps()
    const titles = [...this.#runbooks.keys()]
    const runbooks = Object.keys(steps).filter((title) => this.#runbooks.has(title))
    // It is a part of "Move from npm to the deb".
    runbooks.push('Close an existing installation')
    // It is a part of "Move from five to three machines".
    runbooks.push('Remove a machine')
    assert.deepEqual(runbooks.sort(), titles.sort(), 'each runbook has a test')
    const all = Object.keys(steps)
    for (const word of words)
      assert.ok(
        all.some((title) => title.includes(word)),
        `No step has "${word}" in its title. Choose from:\n${all.join('\n')}`,
      )
    const chosen = all.filter((title) => isChosen(title, words))
    // The steps before Install have clusters of their own.
    if (chosen.some((title) => all.indexOf(title) > all.indexOf('Install'))) chosen.push('Install')
    if (chosen.some((title) => title.includes(' certificates'))) chosen.push('Use certificates')
    const moves = ['Move from three to five machines', 'Move from five to three machines']
    if (chosen.some((title) => moves.includes(title))) chosen.push(...moves)
    await this.#startHaproxy()
    for (const machine of [...this.#machines, new Machine(this.#site, 6)])
      void this.#protection.follow(machine, this.#end.signal)
    for (const [title, step] of Object.entries(steps))
      if (chosen.includes(title)) await this.#report(title, () => step(...(this.#runbooks.get(title) ?? [])))
  }

  async #report(title: string, step: () => Promise<void>): Promise<void> {
    const startedMs = performance.now()
    await step()
    const seconds = Math.round((performance.now() - startedMs) / 1000)
    console.log(`${title} (${seconds} s): ${this.#clients.report()}`)
    assert.equal(this.#clients.lockedOut, 0, 'no application was locked out')
    assert.deepEqual(this.#protection.take(), [], 'no node has accepted a peer without TLS')
  }

  /**
   * An open installation of release 0.6 moves from npm to the deb, and is then closed. Afterwards, its
   * machines are gone.
   */
  async #moveAndClose(move: string): Promise<void> {
    const [n1, n2, n3] = this.#members as [Machine, Machine, Machine]
    const [handOver = '', close = '', reopen = ''] = this.#runbooks.get('Close an existing installation') ?? []
    const [upgrade = ''] = this.#runbooks.get('Upgrade') ?? []
    const [install = ''] = this.#runbooks.get('Install') ?? []
    const withoutToken = "sed -i '/^LoadCredential=/d' /etc/systemd/system/application@.service"
    await Promise.all(this.#members.map((machine) => this.#boot(machine, `${withoutToken} && systemctl daemon-reload`)))
    // With the Node.js of NodeSource, npm uses the same paths in /usr/bin as the deb.
    await Promise.all([addNpm(n1, '/usr'), addNpm(n2, '/usr/local'), addNpm(n3, '/usr/local')])
    await Promise.all(this.#members.map((machine) => machine.sh(helpPrevious)))
    await this.#operator.paste(installPrevious)
    this.#clients = new Clients()
    this.#clients.start()
    await this.#settled()
    await this.#report('Upgrade of release 0.6 with npm, on one machine', async () => {
      await this.#operator.paste(`machines=n3\n${withNpm(upgrade)}`)
      await this.#settled()
    })
    await this.#report('Upgrade of release 0.6 to the deb', async () => {
      await this.#operator.paste(move)
      for (const machine of this.#members) {
        await machine.sh('test ! -e "$(npm root --global)/raft-sidecar" && rm "$(command -v node)" "$(command -v npm)"')
        const program = await machine.sh('readlink /proc/$(systemctl show -P MainPID raft-sidecar@orders)/exe')
        // The second installation has replaced the file.
        assert.equal(program, '/usr/lib/raft-sidecar/runtime/node (deleted)')
      }
      await this.#settled()
      await checkOpen(n1)
    })
    await assert.rejects(this.#operator.paste(install), /would be locked out/)
    await this.#report('Hand the application its token', async () => {
      await this.#operator.paste(handOver)
      await this.#settled()
    })
    await this.#operator.paste(close)
    await this.#settled()
    await checkClosed(n1)
    await this.#operator.paste(`machines=n1\n${reopen}`)
    await checkOpen(n1)
    await this.#settled()
    await this.#discardCluster()
  }

  /** The deb of the previous release is upgraded, with one rollback on the way. Afterwards, its machines are gone. */
  async #upgradePrevious(): Promise<void> {
    const [n1] = this.#members as [Machine]
    const [install = '', addHooks = ''] = this.#runbooks.get('Install') ?? []
    const [upgrade = ''] = this.#runbooks.get('Upgrade') ?? []
    const [restart = ''] = this.#runbooks.get('Restart one node after the other') ?? []
    const get = ({ address }: Machine, path: string) => fetch(`http://${address}:4002${path}`)
    const isUpgraded = async () => (await (await get(n1, '/metrics')).text()).includes(`version="${version}"`)
    const settledAt = async (wanted: number) => {
      for (const machine of this.#members)
        await until(`${machine.name} to have cluster version ${wanted}`, async () => {
          const { clusterVersion } = (await (await get(machine, '/v1/status')).json()) as Status
          return clusterVersion === wanted
        })
      await this.#settled()
    }
    await Promise.all(this.#members.map((machine) => this.#boot(machine)))
    await this.#operator.paste(`package=previous.deb\n${addHooks}\n${install}`)
    this.#clients = new Clients()
    this.#clients.start()
    await settledAt(newestVersion - 1)

    await this.#operator.paste(`machines='n1 n2'\n${upgrade}`)
    await settledAt(newestVersion - 1)
    assert.equal(await isUpgraded(), true)

    await n1.sh('dpkg -i /root/previous.deb && raft-sidecar-install orders')
    await this.#operator.paste(`machines=n1\n${restart}`)
    await settledAt(newestVersion - 1)
    assert.equal(await isUpgraded(), false)

    await this.#operator.paste(upgrade)
    await settledAt(newestVersion)
    assert.equal(await n1.sh('systemctl show -P Environment raft-sidecar-backup@orders'), 'WITH_LOG=')
    await this.#discardCluster()
  }

  /** A cluster of its own, whose application has versions. Afterwards, its machines are gone. */
  async #deploy(blocks: readonly string[]): Promise<void> {
    const [install = '', addHooks = ''] = this.#runbooks.get('Install') ?? []
    const firstRelease = `printf %s '${programOf('first')}' >/usr/local/bin/orders`
    await Promise.all(this.#members.map((machine) => this.#boot(machine, firstRelease)))
    await this.#operator.paste(`${addHooks}\n${install}`)
    this.#clients = new Clients()
    this.#clients.start()
    await this.#report('Install the first release of an application', () => this.#settled())
    await checkDeployments({ operator: this.#operator, members: this.#members, clients: this.#clients }, blocks)
    await this.#settled()
    await this.#discardCluster()
  }

  async #discardCluster(machines = this.#members): Promise<void> {
    await this.#clients.stop()
    await this.#operator.paste('rm -f peer.secret $name.tokens')
    for (const machine of machines) {
      await machine.close()
      await machine.loseDisk()
    }
  }

  /** The tokens of the application and of root change while no node restarts. A wrong file changes nothing. */
  async #rotateTokens([choose = '', add = '', restart = '', remove = '']: readonly string[]): Promise<void> {
    const [n1] = this.#members as [Machine]
    const pids = () =>
      Promise.all(this.#members.map((each) => each.sh('systemctl show --value --property MainPID raft-sidecar@orders')))
    const before = await pids()
    const rotations = { application: [choose, add, restart, remove], root: ['holder=root role=operator', add, remove] }
    for (const [holder, [variables, ...blocks]] of Object.entries(rotations)) {
      const old = await tokenOf(n1, holder)
      const paste = (block?: string) => this.#operator.paste(`${variables}\n${block}`)
      for (const block of blocks) {
        if (block === restart)
          await assert.rejects(paste(remove), /lacks the token that application@orders\S* runs with/)
        await paste(block)
      }
      await assert.rejects(n1.sh(`API_TOKEN=${old} raft-sidecar whoami`), /does not know the token/)
      await this.#settled()
    }
    const wrong = 'echo ada admin 0123456789abcdef | cat orders.tokens - >wrong'
    await assert.rejects(
      n1.sh(`cd && ${wrong} && raft-sidecar-install orders API_TOKENS_FILE=wrong`),
      /line 3 has no role/,
    )
    await checkClosed(n1)
    assert.deepEqual(await pids(), before)
  }

  /** systemd restarts a node that hangs, but not one whose application hangs. */
  async #superviseProcesses(): Promise<void> {
    const leader = await this.#leader()
    const [hung, other] = this.#members.filter((machine) => machine !== leader) as [Machine, Machine]
    const about = async (machine: Machine, property: string) =>
      await machine.sh(`systemctl show --value --property ${property} raft-sidecar@orders`)
    // An application that restarts during the installation may have started its sidecar before the settings existed.
    const [hungBefore, otherBefore] = await Promise.all([about(hung, 'NRestarts'), about(other, 'NRestarts')])
    await other.sh('systemctl kill --signal STOP application@orders')
    await hung.sh('systemctl kill --signal STOP raft-sidecar@orders')
    const once = String(Number(hungBefore) + 1)
    await until(`systemd to restart ${hung.name}`, async () => (await about(hung, 'NRestarts')) === once)
    assert.equal(await about(other, 'NRestarts'), otherBefore)
    assert.match(await about(other, 'StatusText'), /^n\d of orders, follower\. The application /)
    await other.sh('systemctl kill --signal CONT application@orders')
    const warnings = await other.sh('journalctl --priority warning --output cat --unit raft-sidecar@orders')
    assert.match(warnings, /"level":"warn"/)
    assert.doesNotMatch(warnings, /"level":"info"/)
    await this.#settled()
  }

  /** Runs a check on empty machines, without an application. Afterwards, they are gone. */
  async #onEmptyMachines(machines: readonly Machine[], check: PackageCheck): Promise<void> {
    await Promise.all(machines.map((machine) => machine.boot()))
    await check(this.#operator, machines)
    await this.#discardCluster(machines)
  }

  /** A further machine stands by, leaves, returns, and vanishes. */
  async #comeAndGo(add: string, removeLost: string): Promise<void> {
    const [n1] = this.#members as [Machine]
    const n6 = new Machine(this.#site, 6)
    const listed = async () => {
      const members = JSON.parse(await n1.sh('raft-sidecar members --instance orders --json')) as readonly Member[]
      return members.find(({ id }) => id === n6.name)
    }
    await this.#boot(n6)
    await this.#operator.paste(add)
    await until('n6 to report its zone', async () => (await listed())?.zone === 'eu-1c')
    await n6.sh('systemctl stop raft-sidecar@orders')
    await until('n6 to leave', async () => (await listed()) === undefined)
    await n6.sh('systemctl start raft-sidecar@orders && raft-sidecar status --instance orders --wait')
    await n6.sh('raft-sidecar-install --restart orders')
    await n6.crash()
    await until('n6 to be lost', async () => typeof (await listed())?.lostSince === 'string')
    await this.#operator.paste(removeLost)
    await until('n6 to be removed', async () => (await listed()) === undefined)
    await n6.close()
    await this.#settled()
  }

  /** The cluster as the runbooks for going back need it. */
  get #running(): Running {
    const settled = () => this.#settled()
    return { operator: this.#operator, members: this.#members, clients: this.#clients, settled }
  }

  /** Pastes "Back up", and finds a new copy from every machine on the backup host. */
  async #backUp(): Promise<void> {
    const [, , , host] = this.#machines as [Machine, Machine, Machine, Machine]
    const begun = new Date().toISOString().replaceAll(':', '-')
    await this.#operator.paste((this.#runbooks.get('Back up') ?? []).join('\n'))
    await this.#settled()
    // An hourly backup may have run before.
    for (const { name } of this.#members) {
      const newest = await host.sh(`basename -a /var/backups/${name}-*/orders/*.snapshot | sort | tail -n 1`)
      assert.ok(newest > begun && /^\d\S+\.snapshot$/.test(newest), `the newest copy of ${name} is ${newest}`)
    }
  }

  /** Every node runs with a new certificate afterwards. */
  async #renew(commands: string): Promise<void> {
    const [issue = ''] = this.#runbooks.get('Use certificates') ?? []
    await this.#operator.paste(issue)
    await this.#operator.paste(commands)
    await this.#settled()
    for (const machine of this.#members)
      await machine.sh(`cmp /root/${machine.name}.crt /run/credentials/raft-sidecar@orders.service/TLS_CERT`)
    await untilReported(this.#members, null)
  }

  async #leader(): Promise<Machine> {
    const [n1] = this.#members as [Machine]
    const { id } = JSON.parse(await n1.sh('raft-sidecar leader --instance orders --json')) as { readonly id: string }
    return this.#members.find(({ name }) => name === id) as Machine
  }

  /** The new machines have the names and the addresses of the lost ones. */
  async #replace(...machines: readonly Machine[]): Promise<void> {
    await Promise.all(machines.map((machine) => machine.crash()))
    for (const machine of machines) {
      await machine.loseDisk()
      await this.#boot(machine)
    }
  }

  /** The runbooks, and what may happen between them. */
  #steps(): Readonly<Record<string, (...blocks: string[]) => Promise<void>>> {
    const [n1, n2, n3, n4, n5] = this.#machines as [Machine, Machine, Machine, Machine, Machine]
    const [install = ''] = this.#runbooks.get('Install') ?? []
    const restore = this.#runbooks.get('Restore a backup') ?? []
    return {
      'Five commands': () => this.#onEmptyMachines([n1, n2, n3], checkFiveCommands),
      'The archive': () => this.#onEmptyMachines([n1], checkArchive),
      'The npm package': () =>
        this.#onEmptyMachines([new Machine({ ...this.#site, image: this.#site.imageWithNode }, 6)], checkNpm),
      'A signed listener': () => this.#onEmptyMachines([n1, n2, n3], checkSignedListener),
      'A data disk that mounts late': () => this.#onEmptyMachines([n1], checkDisks),
      'Lost data disks': () => this.#onEmptyMachines([n1, n2], checkLostData),
      'Copies of every minute': () => this.#onEmptyMachines([n1, n4], checkCopies),
      'Containers of Compose': () => this.#onEmptyMachines([n1, n2, n3], checkCompose),
      'Containers of the StatefulSet': () => this.#onEmptyMachines([n1, n2, n3], checkStatefulSet),
      'Move from npm to the deb': (move = '') => this.#moveAndClose(move),
      'The previous release is upgraded': () => this.#upgradePrevious(),
      Deploy: (...blocks) => this.#deploy(blocks),
      Install: async (commands = '', addHooks = '') => {
        this.#operator.adapt(addHooks)
        await Promise.all(this.#machines.map((machine) => this.#boot(machine)))
        await this.#operator.paste(commands)
        this.#clients = new Clients()
        this.#clients.start()
        await this.#settled()
        await checkClosed(n1)
      },
      'Rotate a token': (...blocks) => this.#rotateTokens(blocks),
      'Stop a machine': async (commands = '') => {
        await until('n1 to be safe to stop', () => this.#operator.paste(commands).catch(() => null))
        const another = commands.replace('root@n1', 'root@n2')
        await this.#clients.write(10)
        await assert.rejects(this.#operator.paste(another), /No\. Without n2, writes would stop/)
        await n1.sh('systemctl start raft-sidecar@orders && raft-sidecar status --instance orders --wait')
        await this.#settled()
      },
      'A hung process': () => this.#superviseProcesses(),
      'The leader loses power': async () => {
        const leader = await this.#leader()
        await leader.losePower()
        await this.#clients.write(10)
        // The requests that the machine received last fail after 3 s, and the clients repeat them.
        assert.ok(this.#clients.longestMs < 8000, `a write took ${this.#clients.longestMs} ms`)
        await this.#boot(leader)
        await this.#settled()
      },
      'Mistakes on one machine': async () => {
        await this.#operator.paste('machines=n5; copy $package peer.secret && each "dpkg -i $package"')
        await checkMistakes(n5)
      },
      'Add a second service': async (variables = '', remove = '') => {
        // The name of a machine has another address on the machine itself.
        const names = 'members=n1=n1:5000,n2=n2:5000,n3=n3:5000'
        await this.#operator.paste([variables, names, install].join('\n'))
        await this.#operator.paste(`${variables}\n${remove}`)
        await this.#settled()
      },
      'Restart one node after the other': async (commands = '') => {
        await n3.sh('systemctl stop raft-sidecar@orders')
        await assert.rejects(this.#operator.paste(commands), /writes would stop: n1 does not reach n3/)
        await n3.sh('systemctl start raft-sidecar@orders')
        await this.#operator.paste(commands)
        await this.#settled()
      },
      Upgrade: async (commands = '') => {
        await this.#operator.paste(nextRelease)
        this.#operator.adapt('package=next.deb')
        await checkUndisturbed(n1, () => this.#operator.paste('machines=n1; copy $package && each "dpkg -i $package"'))
        await this.#settled()
        await this.#operator.paste(commands)
        await this.#settled()
        for (const { address } of this.#members)
          assert.match(await (await fetch(`http://${address}:4002/metrics`)).text(), /version="99\.0\.0"/)
      },
      'Rotate the secret': async (commands = '') => {
        const secret = () => n1.sh('cat /etc/raft-sidecar/orders.secret')
        const old = await secret()
        await this.#operator.paste(commands)
        await this.#settled()
        assert.match(await secret(), /^peer_\S+$/)
        assert.notEqual(await secret(), old)
      },
      'Replace a machine': async () => {
        await this.#replace(n3)
        await this.#operator.paste(install)
        await this.#settled()
        await this.#backUp()
      },
      'Back up': () => this.#backUp(),
      'Restore a backup': (...blocks) => checkRestores(this.#running, blocks),
      'An interrupted restore': () => checkInterruptedRestores(this.#running, restore),
      'Undo a restore': (...undo) => checkUndo(this.#running, { restore, undo }),
      'Begin again on new machines': async (commands = '') => {
        const inBackup = new Map(this.#clients.acknowledged)
        await this.#backUp()
        await this.#replace(n1, n2, n3)
        const first = firstIndex()
        await this.#operator.paste(commands)
        await this.#operator.paste(install)
        this.#clients.forget((key, index) => index < first && !inBackup.has(key))
        await this.#settled()
        await this.#backUp()
      },
      'Recover from the loss of a majority': async (commands = '') => {
        const survives = await appliedBy(n1)
        await Promise.all([n2.crash(), n3.crash()])
        await assert.rejects(this.#operator.paste(commands.replace(' --accept-loss', '')), /Nothing was changed/)
        await n1.sh('systemctl is-active raft-sidecar@orders')
        const first = firstIndex()
        await this.#operator.paste(commands)
        this.#clients.forget((key, index) => index < first && !survives.has(key))
        await this.#replace(n2, n3)
        await this.#operator.paste(install)
        await this.#settled()
      },
      'Move from three to five machines': async (commands = '') => {
        await this.#operator.paste(commands)
        this.#members = this.#machines
        this.#operator.adapt("machines='n1 n2 n3 n4 n5'")
        await this.#settled()
        const members = JSON.parse(await n5.sh('raft-sidecar members --instance orders --json')) as { role: string }[]
        assert.deepEqual(
          members.map(({ role }) => role),
          Array(5).fill('voter'),
        )
      },
      'Add machines that come and go': (add = '', removeLost = '') => this.#comeAndGo(add, removeLost),
      'Move from five to three machines': async (commands = '') => {
        const [remove = ''] = this.#runbooks.get('Remove a machine') ?? []
        for (const machine of [n4, n5]) await machine.sh('systemctl disable --now application@orders')
        this.#members = [n1, n2, n3]
        await this.#operator.paste(commands)
        this.#operator.adapt("machines='n1 n2 n3'")
        for (const machine of [n5, n4]) {
          await this.#operator.paste(remove.replaceAll('n5', machine.name))
          for (const unit of ['raft-sidecar@orders', 'raft-sidecar-backup@orders.timer']) {
            assert.equal(await machine.sh(`systemctl is-enabled ${unit} || true`), 'disabled')
            await assert.rejects(machine.sh(`systemctl is-active ${unit}`))
          }
        }
        await this.#settled()
        const members = JSON.parse(await n1.sh('raft-sidecar members --instance orders --json')) as readonly Member[]
        assert.deepEqual(members.map(({ id, role }) => `${id} ${role}`).sort(), ['n1 voter', 'n2 voter', 'n3 voter'])
      },
      'Use certificates': async (authority = '', commands = '') => {
        this.#operator.adapt(String(commands.split('\n')[0]))
        await this.#operator.paste(authority)
        await this.#operator.paste(commands)
        await this.#settled()
        assert.equal(await n1.sh('ls /run/credentials/raft-sidecar@orders.service'), 'TLS_CA\nTLS_CERT\nTLS_KEY')
        // Every node has restarted at least twice by now.
        for (const machine of this.#members)
          assert.doesNotMatch(
            await machine.sh('journalctl --priority warning --unit raft-sidecar@orders'),
            /STOPPING=1/,
          )
        await this.#report('Only certificates are accepted', () => this.#settled())
        await checkEarlierDropIn(n2, n1, this.#protection)
        await this.#settled()
      },
      'Renew certificates': (commands = '') => this.#renew(commands),
      'Renew expired certificates': async (commands = '') => {
        const [renew = ''] = this.#runbooks.get('Renew certificates') ?? []
        await letExpire(this.#operator, this.#members, renew)
        await this.#renew(commands)
      },
      'A new machine with certificates': async () => {
        const [issue = ''] = this.#runbooks.get('Use certificates') ?? []
        await this.#replace(n3)
        await this.#operator.paste(`machines=n3\n${issue}`)
        await this.#operator.paste(`settings="\${settings/PEER_SECRET_FILE=peer.secret/$certificates}"\n${install}`)
        await this.#settled()
        assert.equal(await n3.sh('ls /run/credentials/raft-sidecar@orders.service'), 'TLS_CA\nTLS_CERT\nTLS_KEY')
      },
      Remove: async (commands = '') => {
        await this.#clients.stop()
        await checkRemoved(n1, () => this.#operator.paste(commands))
      },
    }
  }

  /** Prints what the machines know about a failure. */
  async explain(): Promise<void> {
    for (const machine of this.#machines) {
      const log = await machine.sh("journalctl --no-pager --lines 20 --unit 'raft-sidecar*'").catch(String)
      console.error(`\n${machine.name}\n${log}`)
    }
  }

  async close(): Promise<void> {
    this.#end.abort()
    await Promise.all(this.#machines.map((machine) => machine.close()))
  }

  async #boot(machine: Machine, prepare = 'true'): Promise<void> {
    await machine.boot()
    // The start fails until the token exists. Newer releases of systemd report that to a caller that waits.
    await machine.sh(`${prepare} && systemctl enable --no-block --now application@orders`)
  }

  async #startHaproxy(): Promise<void> {
    const example = await readFile(new URL('haproxy.cfg', systemd), 'utf8')
    const added = [4, 5].map((n) => `  server n${n} 10.0.0.${n}:8080 check addr 10.0.0.${n} port 4002 tcp-ut 3s\n`)
    const file = join(this.#site.directory, 'haproxy.cfg')
    await writeFile(file, example + added.join(''))
    // It ends with the namespace of this process.
    spawn('sh', ['-c', `exec haproxy -db -f ${file} > ${file}.log 2>&1`], { stdio: 'ignore' })
  }

  /** Waits until clients can write, and every application has every acknowledged write and can write, too. */
  async #settled(): Promise<void> {
    await this.#clients.write(10)
    const acknowledged = [...this.#clients.acknowledged.keys()]
    for (const machine of this.#members) {
      await until(`the application of ${machine.name} to have every acknowledged write`, async () => {
        const applied = await appliedBy(machine).catch(() => new Set())
        return acknowledged.every((key) => applied.has(key))
      })
      await checkApplicationWrites(machine)
    }
  }
}
