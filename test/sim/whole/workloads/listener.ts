// A listener behind a real HTTP route. It passes each request to the simulated listener, whose inbox checks the order,
// the gaps and their causes. The nemesis makes that listener slow, or lets it fail.

import { isDeepStrictEqual } from 'node:util'
import { SidecarError } from '../../../../src/js/client/client.ts'
import type { ListenerHook } from '../../../../src/server/delivery/listener/listener.ts'
import type { Entry } from '../../../../src/server/raft/entry.ts'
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
    const hook = member.listener?.hookFor(program.owner) as ListenerHook
    serveHttp(this.#setting.sidecars.appPortOf(member), (request, response) => {
      const parts: Buffer[] = []
      request.on('data', (part: Buffer) => parts.push(part))
      request.on('end', () => {
        const body: Body = JSON.parse(Buffer.concat(parts).toString())
        void this.#take(program, hook, body, { request, response })
      })
    })
    program.repeat('reads from its listener', 2000, () => this.#read(program))
  }

  async #take(
    program: Program,
    hook: ListenerHook,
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
    const outcome = await hook.post({ after, isMissed: missed === true, commands: entries as Entry[] })
    if (outcome.type === 'elsewhere') response.writeHead(409).end(JSON.stringify({ position: outcome.position }))
    else response.writeHead(outcome.type === 'acknowledged' ? 204 : 503).end()
  }

  async #read(program: Program): Promise<boolean> {
    const { member, raft } = program
    const { invariants } = this.#setting.site
    const committedBefore = invariants.commitIndex
    const barrier = await program.call('barrier', () => raft.barrier({ wait: 'delivered' }))
    if (barrier instanceof SidecarError) return false
    invariants.barrier(program.owner.name, barrier.index, committedBefore)
    if (!member?.hasForgotten) member?.listener?.inbox.checkBarrier(barrier)
    return true
  }

  async finish(program: Program): Promise<void> {
    if (program.member === null) return
    // A node can report a gap only together with a command.
    await program.insist('propose', () => program.raft.propose({}))
    while (!(await this.#read(program))) await program.sleep(1000)
  }
}
