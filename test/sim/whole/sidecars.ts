// Puts the real API and the real delivery around each simulated node, as src/server/sidecar/ does around a real one.

import Fastify from 'fastify'
import { type Api, createApi } from '../../../src/server/api/server.ts'
import { type Application, connectApplication, connectListener } from '../../../src/server/delivery/application.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { Listener } from '../../../src/server/node/ports.ts'
import { Diagnosis } from '../../../src/server/node/status/diagnosis.ts'
import { replacedStatesIn } from '../../../src/server/storage/replaced-states.ts'
import { Cursor } from '../../../src/server/storage/small-files/cursor.ts'
import { openListenerFile } from '../../../src/server/storage/small-files/listener-file.ts'
import { ResultsFile } from '../../../src/server/storage/small-files/results-file.ts'
import type { Logger } from '../../../src/server/telemetry/logger.ts'
import { probeSetting } from '../listeners/probes.ts'
import type { Member } from '../member.ts'
import type { NodeProcess, Sidecar, Stack } from '../stack.ts'
import type { World } from '../world/world.ts'
import type { Plan } from './plan.ts'
import type { Runtime } from './runtime/runtime.ts'

const cluster = 'simulated'

// Fastify reads one of its modules when the first server is made. The trap would report that in a history.
Fastify()

export class Sidecars implements Stack {
  /** Ends the other processes of a machine. */
  onPowerLoss: (member: Member) => void = () => {}
  readonly #world: World
  readonly #plan: Plan
  readonly #runtime: Runtime
  readonly #numbers = new Map<Member, number>()

  constructor(world: World, plan: Plan, runtime: Runtime) {
    this.#world = world
    this.#plan = plan
    this.#runtime = runtime
  }

  apiUrlOf(member: Member): string {
    return `http://127.0.0.1:${this.#apiPortOf(member)}`
  }

  appPortOf(member: Member): number {
    return 4000 + this.#apiPortOf(member)
  }

  losesPower(member: Member): void {
    this.#runtime.tcp.lostPower(member.id)
    this.onPowerLoss(member)
  }

  async open(member: Member, process: NodeProcess): Promise<Sidecar> {
    const { owner, clock } = process
    this.#runtime.processes.add({ owner, clock, host: member.id, machine: member.clock })
    const { application, listener } = await this.#openReceiver(member, process)
    let running: { readonly node: RaftNode; readonly api: Api; readonly diagnosis: Diagnosis } | null = null
    return {
      delivery: application?.delivery ?? null,
      listener,
      start: async (node) => {
        const settings = { appUrl: application && this.#appUrlOf(member), heapLimitBytes: 2 ** 40, tokenFile: null }
        const diagnosis = new Diagnosis(() => node.status(), settings, clock.unixMs)
        const api = this.#createApi(member, node, diagnosis)
        running = { node, api, diagnosis }
        node.subscribe((change) => {
          if (change.type === 'leadership') application?.leadershipChanged(change.leadership)
        })
        await node.start()
        await api.listen()
      },
      async stop(timeoutMs) {
        running?.diagnosis.noteStop()
        await Promise.all([running?.api.close(), running?.node.stop(timeoutMs)])
        await application?.close()
      },
    }
  }

  #apiPortOf(member: Member): number {
    if (!this.#numbers.has(member)) this.#numbers.set(member, this.#numbers.size + 1)
    return 4000 + (this.#numbers.get(member) ?? 0)
  }

  #appUrlOf(member: Member): string {
    return `http://127.0.0.1:${this.appPortOf(member)}/raft`
  }

  #createApi(member: Member, node: RaftNode, diagnosis: Diagnosis): Api {
    return createApi({
      node,
      cluster,
      version: '0',
      logger: this.#loggerOf(member),
      listen: { host: '127.0.0.1', port: this.#apiPortOf(member) },
      statusListen: null,
      token: null,
      maxCommandBytes: 2 ** 20,
      maxPendingBytes: 2 ** 26,
      leaseReads: this.#plan.profile.raft.leaseReads,
      problems: (status) => diagnosis.problems(status),
      // These describe the real process and its machine.
      activity: () => ({ sampleEveryMs: 2000, samples: [], events: [] }),
      metrics: async () => ({ contentType: 'text/plain', body: '' }),
      dataDisk: async () => ({ fileSystem: null, pastBytes: 0 }),
      openFileLimit: () => 1024,
    })
  }

  async #openReceiver(
    member: Member,
    { clock, storage, files, onFatal }: NodeProcess,
  ): Promise<{ readonly application: Application | null; readonly listener: Listener | null }> {
    const { receiver, secrets } = this.#plan
    if (receiver === 'none') return { application: null, listener: null }
    const { disk, directory } = files
    const common = {
      url: this.#appUrlOf(member),
      healthPath: null,
      cluster,
      node: member.id,
      timeoutMs: 5000,
      secrets,
      maxBatchCommands: 20,
      maxBatchBytes: 100_000,
      clock,
      random: Math.random,
      logger: this.#loggerOf(member),
      onFatal,
    }
    if (receiver === 'listener') {
      const { probing, isProbeAuto } = this.#plan.profile
      const listener = connectListener({
        ...common,
        healthPath: probing === 'probes and a health check' ? '/health' : null,
        probes: probeSetting(probing, isProbeAuto),
        place: await openListenerFile(disk, directory),
      })
      return { application: null, listener }
    }
    const cursor = await Cursor.open(disk, directory)
    const application = connectApplication({
      ...common,
      acquired: cursor.leadership,
      suspicion: cursor.suspicion,
      positionHook: cursor.positionHook,
      trust: cursor.trust,
      highest: cursor.highest,
      startTerm: storage.recovered.hardState.currentTerm,
      results: await ResultsFile.open(files),
      replacedStates: replacedStatesIn(disk, directory),
    })
    return { application, listener: null }
  }

  /** The API logs an error only for a bug. */
  #loggerOf({ id }: Member): Logger {
    const tell = (_: object, message: string) => this.#world.tell(id, `logs  ${message}`)
    const error = (fields: object, message: string) =>
      this.#world.running.isAlive &&
      this.#world.violated('no answer is internal-error', `${id}: ${message}: ${Object.values(fields).join(' ')}`)
    return { debug() {}, info: tell, warn: tell, error } as unknown as Logger
  }
}
