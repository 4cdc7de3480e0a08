// One machine: a network namespace, a disk, a wall clock, a sidecar, an application and a worker.

import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import type { LoopDisk } from '../../../tools/storage/disk/loop-device.ts'
import type { HistoryFile } from '../history.ts'
import {
  apiPort,
  apiToken,
  type Behaviour,
  batchTimeoutMs,
  hooksPort,
  type Receiver,
  type Setup,
} from '../programs/settings.ts'
import type { Host, Network } from './network.ts'
import { Service, type ServiceOptions } from './service.ts'

export interface Site {
  readonly seed: number
  readonly nodes: number
  readonly receiver: Receiver
  /** Path of the application's program. */
  readonly application: string
  /** Path of the worker's program. */
  readonly worker: string
  readonly hasFaults: boolean
  readonly network: Network
  readonly history: HistoryFile
  readonly log: (node: string, service: string, line: string) => void
  /** Path of libfaketime, if it is installed. */
  readonly faketime: string | null
  /** `MEMBERS` or `JOIN`, for the next start of a sidecar. */
  readonly peersOf: (machine: Machine) => Readonly<Record<string, string>>
  /** Another member. */
  readonly neighbourOf: (machine: Machine) => Machine
}

/** Small logs, so that a node that was away for some seconds needs a snapshot. The timeouts are the default ones. */
const settings = {
  CLUSTER: 'faults',
  PEER_SECRET: `peer_${randomBytes(32).toString('base64url')}`,
  API_LISTEN: `0.0.0.0:${apiPort}`,
  API_TOKEN: apiToken,
  SEGMENT_BYTES: '64KiB',
  MAX_COMMAND_BYTES: '16KiB',
  SNAPSHOT_THRESHOLD: '300',
  MAX_LOG_ENTRIES: '100',
  DISK_RESERVE_BYTES: '2MiB',
  COMPARE_STORES_MS: '2000',
}

const hooksUrl = `http://127.0.0.1:${hooksPort}/raft`
/** Nothing is signed. Only the sidecar's clock jumps, so its application would refuse the signatures as too old. */
const receiverSettings: Readonly<Record<Receiver, Readonly<Record<string, string>>>> = {
  hooks: { APP_URL: hooksUrl },
  machine: { APP_URL: hooksUrl },
  listener: { APP_WEBHOOK_URL: `${hooksUrl}/apply` },
  handwritten: { APP_URL: hooksUrl, APP_TIMEOUT_MS: String(batchTimeoutMs) },
}

export class Machine implements Host {
  readonly id: string
  readonly subnet: string
  /** Null where no loop device can be mounted. The machine then has a plain directory. */
  readonly disk: LoopDisk | null
  readonly dataDir: string
  readonly sidecar: Service
  readonly application: Service
  readonly worker: Service
  /** Path of the sidecar's program for its next start. */
  program: string
  /** Version of the application for its next start. */
  version = 1
  readonly #site: Site
  readonly #statePath: string
  readonly #clockPath: string
  #addresses = 0
  #client: Client

  constructor(site: Site, number: number, disk: LoopDisk | null, program: string) {
    const id = `n${number}`
    const root = disk?.path ?? join(tmpdir(), id)
    mkdirSync(root, { recursive: true })
    this.id = id
    this.subnet = `10.0.${number}`
    this.disk = disk
    this.program = program
    this.dataDir = join(root, 'data')
    this.#site = site
    this.#statePath = join(root, 'application.json')
    this.#clockPath = join(tmpdir(), `${id}.clock`)
    this.setClock('+0')
    site.network.connect(this)
    this.#client = this.#takeNextAddress()
    const own = (path: string) => ({ argv: [path, JSON.stringify(this.#setup())] as const, env: {} })
    this.sidecar = this.#service('sidecar', () => ({ argv: [this.program, 'run'], env: this.#sidecarSettings() }))
    this.application = this.#service('application', () => own(site.application))
    this.worker = this.#service('worker', () => own(site.worker))
  }

  get client(): Client {
    return this.#client
  }

  get apiUrl(): string {
    return `http://${this.#address}:${apiPort}`
  }

  get peerAddress(): string {
    return `${this.#address}:4000`
  }

  start(): void {
    for (const service of this.#services) service.start()
  }

  async kill(): Promise<void> {
    await Promise.all(this.#services.map((service) => service.stop()))
  }

  /** Its processes must not run. */
  async loseData(): Promise<void> {
    await rm(this.dataDir, { recursive: true, force: true })
    await this.loseState()
    this.sidecar.expectedCodes = []
  }

  /** Its application must not run. */
  async loseState(): Promise<void> {
    await rm(this.#statePath, { force: true })
  }

  /** Runs a command of the command line with the settings of the sidecar. Resolves with its exit code and output. */
  async command(...words: readonly string[]): Promise<{ readonly exitCode: number | null; readonly stdout: string }> {
    const { network, log } = this.#site
    const [program, ...argv] = network.on(this, [process.execPath, this.program, ...words])
    const env = { PATH: process.env.PATH ?? '', ...this.#sidecarSettings() }
    const child = spawn(program, argv, { env, cwd: '/', stdio: ['ignore', 'pipe', 'pipe'] })
    const [stdout, stderr, [exitCode]] = await Promise.all([
      text(child.stdout),
      text(child.stderr),
      once(child, 'exit'),
    ])
    for (const line of `${words.join(' ')}\n${stderr}${stdout}`.trimEnd().split('\n')) log(this.id, 'operator', line)
    return { exitCode, stdout }
  }

  /** The application is honest again after a restart. */
  behave(behaviour: Behaviour): void {
    this.application.send(behaviour)
  }

  move(): void {
    void this.#client.close()
    this.#client = this.#takeNextAddress()
  }

  /** In the words of libfaketime, such as `-30` or `+0 x1.1`. The sidecar follows within a second. */
  setClock(setting: string): void {
    writeFileSync(`${this.#clockPath}.new`, `${setting}\n`)
    renameSync(`${this.#clockPath}.new`, this.#clockPath)
  }

  get #services(): readonly Service[] {
    return [this.application, this.sidecar, this.worker]
  }

  get #address(): string {
    return `${this.subnet}.${1 + (this.#addresses % 250)}`
  }

  #takeNextAddress(): Client {
    this.#addresses++
    this.#site.network.setAddress(this, this.#address)
    return createClient({ url: this.apiUrl, token: apiToken, onError: () => {} })
  }

  #setup(): Setup {
    const { seed, receiver, hasFaults, nodes, history, neighbourOf } = this.#site
    return {
      seed,
      receiver,
      hasFaults,
      node: this.id,
      version: this.version,
      // The load of the whole cluster is the same for 3 and 5 nodes.
      slowness: nodes / 3,
      historyPath: history.path,
      statePath: this.#statePath,
      neighbourUrl: neighbourOf(this).apiUrl,
    }
  }

  #sidecarSettings(): Record<string, string> {
    const { faketime, peersOf, receiver } = this.#site
    const clock = faketime && {
      LD_PRELOAD: faketime,
      FAKETIME_TIMESTAMP_FILE: this.#clockPath,
      FAKETIME_CACHE_DURATION: '1',
      FAKETIME_DONT_FAKE_MONOTONIC: '1',
      FAKETIME_DISABLE_SHM: '1',
      NO_FAKE_STAT: '1',
    }
    const own = { NODE_ID: this.id, DATA_DIR: this.dataDir, PEER_LISTEN: this.peerAddress }
    return { ...settings, ...receiverSettings[receiver], ...clock, ...own, ...peersOf(this) }
  }

  #service(name: string, command: ServiceOptions['command']): Service {
    const { history, network, log } = this.#site
    return new Service({
      node: this.id,
      name,
      history,
      log: (line) => {
        // The journal misses no difference, not even one that lasts for a moment.
        if (/"(stores|instances)Compared"/.test(line) && !line.includes('"outcome":"equal"'))
          history.record('differs', this.id, { what: line })
        log(this.id, name, line)
      },
      command: () => {
        const { argv, env } = command()
        return { argv: network.on(this, [process.execPath, ...argv]), env: { PATH: process.env.PATH ?? '', ...env } }
      },
    })
  }
}
