// A listener behind a real HTTP route. It passes each request to the simulated listener, whose inbox checks the order,
// the gaps and their causes. The nemesis makes that listener slow, or lets it fail.

import { isDeepStrictEqual } from 'node:util'
import { SidecarError } from '../../../../src/js/client/client.ts'
import type { Entry } from '../../../../src/server/raft/entry.ts'
import { followAdvice } from '../../listeners/advice.ts'
import { checkProbe, isProbe, type SimHook } from '../../listeners/probes.ts'
import type { Member } from '../../member.ts'
import type { Program } from '../program.ts'
import { type IncomingMessage, type ServerResponse, serveHttp } from '../runtime/tcp.ts'
import type { Setting, Workload } from '../setting.ts'

interface Body {
  readonly after: number
  readonly missed?: true
  readonly commands: readonly { readonly index: number; readonly term: number; readonly command: unknown }[]
}

export class Listener implements Workload {
  readonly #setting: Setting

  constructor(setting: Setting) {
    this.#setting = setting
  }

  start(program: Program): void {
    const member = program.member as Member
    const hook = member.listener?.hookFor(program.owner) as SimHook
    serveHttp(this.#setting.sidecars.appPortOf(member), (request, response) => {
      if (request.method === 'GET') return void response.writeHead(member.listener?.isDown ? 503 : 204).end()
      const parts: Buffer[] = []
      request.on('data', (part: Buffer) => parts.push(part))
      request.on('end', () => {
        const body: Body = JSON.parse(Buffer.concat(parts).toString())
        void this.#take(program, hook, body, { request, response })
      })
    })
    program.repeat('reads from its listener', 2000, () => program.overlapping(() => this.#read(program)))
  }

  async #take(
    program: Program,
    hook: SimHook,
    { after, missed, commands }: Body,
    { request, response }: { readonly request: IncomingMessage; readonly response: ServerResponse },
  ): Promise<void> {
    const member = program.member as Member
    const entries = commands.map(({ index }) => member.listener?.inbox.entryAt(index))
    // The request is older than the disk of its node.
    if (member.hasForgotten && entries.some((entry, at) => entry?.term !== commands[at]?.term)) {
      request.destroy()
      return
    }
    for (const { index, command } of commands) {
      if (!isDeepStrictEqual(this.#setting.commandAt(index), command))
        program.violated('state machine safety', `its listener gets ${JSON.stringify(command)} at ${index}`)
    }
    const { world, profile } = this.#setting.site
    const deliveredIndex = () => member.node?.status().listener?.deliveredIndex ?? 0
    const through = commands[0] === undefined ? deliveredIndex() : commands[0].index - 1
    const call = { after, isMissed: missed === true, commands: entries as Entry[], through }
    if (isProbe(call) && !profile.isProbeAuto) checkProbe(world, member.id, profile.probing, call)
    const outcome = await hook.post(call)
    if (outcome.type === 'elsewhere') response.writeHead(409).end(JSON.stringify({ position: outcome.position }))
    else
      response
        .writeHead(
          outcome.type === 'acknowledged' ? 204 : 503,
          outcome.http?.takesProbes ? { 'raft-probe': 'true' } : {},
        )
        .end()
  }

  async #read(program: Program): Promise<boolean> {
    const { member, raft } = program
    const { invariants } = this.#setting.site
    const committedBefore = invariants.commitIndex
    const barrier = await program.call('barrier', () => raft.barrier())
    if (barrier instanceof SidecarError) return false
    invariants.barrier(program.owner.name, barrier.index, committedBefore)
    if (!member?.hasForgotten) member?.listener?.inbox.checkBarrier({ position: -1, ...barrier })
    member?.listener?.checkConfirmed()
    return true
  }

  async finish(program: Program): Promise<void> {
    const { member } = program
    if (!member?.listener) return
    const { listener } = member
    const { members, profile } = this.#setting.site
    const pause = () => {
      if (listener.allowsProbes) followAdvice(member, members)
      return program.sleep(1000)
    }
    // Without probes, a node can report a gap only together with a command.
    if (!listener.allowsProbes) await program.insist('propose', () => program.raft.propose({}))
    while (!(await this.#read(program))) await pause()
    if (!listener.allowsProbes || !listener.savesPosition) return
    const { position, commands } = listener.database
    listener.goBack(Math.max(commands.length - 3, 0))
    while (listener.position < position) {
      if (profile.probing === 'probes') await this.#read(program)
      await pause()
    }
  }
}
