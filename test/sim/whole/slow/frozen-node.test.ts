// The node of a lock's holder freezes for longer than a session lasts. The connection stays open and silent, so only
// the client's own clock can stop the holder. Random histories rarely have a rival at that moment.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HeldLock } from '../../../../src/js/client/client.ts'
import { inMacrotask } from '../../world/drain.ts'
import type { Script } from '../history.ts'
import type { Program } from '../program.ts'
import { useWholeStack } from './stack.ts'

const stack = useWholeStack()

/** One run of the work under the lock. */
interface Turn extends HeldLock {
  readonly name: string
  isWorking: boolean
}

function freeze(role: 'leader' | 'follower', pings: boolean, turns: Turn[]): Script {
  return ({ world, site, sidecars }, programs) => {
    const until = (what: string, isTrue: () => boolean) =>
      site.await('the script continues', 60_000, () => (isTrue() ? null : `it is not true that ${what}`))
    const runFor = (durationMs: number) => world.run(world.nowMs + durationMs, () => false)

    /** Works under the lock until it is lost, or until `isDone`. */
    function compete(name: string, program: Program, url: string, isDone: () => boolean): void {
      const work = async (held: HeldLock) => {
        const other = turns.find(({ isWorking }) => isWorking)
        if (other) program.violated('a lock has one valid holder', `the ${name} begins while the ${other.name} works`)
        const turn = { ...held, name, isWorking: true }
        turns.push(turn)
        while (!held.signal.aborted && !isDone() && world.violation === null) await program.sleep(10)
        turn.isWorking = false
      }
      world.soon(program.owner, () => {
        const raft = stack.createClient({ url, pings, onError: program.report })
        program.run('uses the lock', () => raft.lock('report', work).finally(() => raft.close()))
      })
    }

    until('all programs run under a leader', () => site.leader !== undefined && programs.all.length === 4)
    const holder = programs.all.find(({ member }) => member && (member === site.leader) === (role === 'leader'))
    const rival = programs.all.find((program) => program.member && program !== holder)
    if (!holder?.member?.owner || !rival?.member) return
    const node = holder.member.owner
    let isRivalDone = false

    compete('holder', holder, sidecars.apiUrlOf(holder.member), () => isRivalDone)
    until('the holder works', () => turns.length === 1)
    compete('rival', rival, sidecars.apiUrlOf(rival.member), () => isRivalDone)
    // A node that runs keeps the lock for longer than a session lasts.
    runFor(15_000)
    if (turns.length > 1) world.violated('the script continues', 'the lock has passed on without a fault')

    world.pause(node)
    until('the rival works', () => turns.length === 2)
    world.resume(node)
    // What the node had not sent yet must not give the lock back.
    runFor(5000)
    isRivalDone = true
    until('the holder works again', () => turns.length === 3)
  }
}

for (const role of ['follower', 'leader'] as const) {
  for (const pings of [false, true]) {
    test(`a holder stops before its lock passes on, when its ${role} freezes (pings: ${pings})`, async () => {
      const turns: Turn[] = []
      const { world } = await inMacrotask(() => stack.playWholeStack(stack.calmPlan, freeze(role, pings, turns)))
      assert.equal(world.violation, null)
      assert.deepEqual(
        turns.map(({ name }) => name),
        ['holder', 'rival', 'holder'],
      )
      const [first, second, third] = turns as [Turn, Turn, Turn]
      assert.match(first.signal.reason.message, /did not confirm the session in time/)
      assert.ok(first.fencingToken < second.fencingToken && second.fencingToken < third.fencingToken)
    })
  }
}
