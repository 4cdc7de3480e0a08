// Seed 660008215, a false alarm: a process was paused while its worker stopped, and its node gave no answer. The check
// counted the pause against waits that the worker could begin only afterwards.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inMacrotask } from '../../world/drain.ts'
import type { Script } from '../history.ts'
import type { Program } from '../program.ts'
import { useWholeStack } from './stack.ts'

const stack = useWholeStack()

/** Plays a calm history in which `act` gets the program beside a follower. Resolves with the violation, or null. */
async function play(act: (program: Program, scene: Parameters<Script>[0]) => void) {
  const script: Script = (scene, programs) => {
    const { site } = scene
    site.await('the script continues', 60_000, () => (site.leader && programs.all.length === 4 ? null : 'no start'))
    act(programs.all.find(({ member }) => member && member !== site.leader) as Program, scene)
  }
  return (await inMacrotask(() => stack.playWholeStack(stack.calmPlan, script))).world.violation
}

function pause({ owner }: Program, { world }: Parameters<Script>[0], durationMs: number): void {
  world.run(world.nowMs + 100, () => false)
  world.pause(owner)
  world.run(world.nowMs + durationMs, () => false)
  world.resume(owner)
}

test('a worker that is paused in its grace period stops six seconds later, although its node is frozen', async () => {
  let afterPauseMs = Number.NaN
  const violation = await play((program, scene) => {
    const { world, site } = scene
    const node = program.member?.owner
    if (!node) return
    let isRunning = false
    const neverReturn = () => {
      isRunning = true
      return new Promise(() => {})
    }
    world.soon(program.owner, () => {
      program.work('orders', neverReturn, { graceMs: 5000 })
      program.run('adds', () => program.raft.queue('orders').add(null))
    })
    site.await('the script continues', 60_000, () => (isRunning ? null : 'the job does not run'))
    world.pause(node)
    // The program closes its client as soon as the worker has stopped.
    const close = program.raft.close
    program.connect({
      ...program.raft,
      close: () => {
        afterPauseMs = world.nowMs - program.owner.resumedMs
        return close()
      },
    })
    void program.stop()
    pause(program, scene, 12_000)
    world.run(world.nowMs + 20_000, () => false)
    world.resume(node)
  })
  assert.equal(violation, null)
  assert.equal(Math.round(afterPauseMs / 1000), 6)
})

for (const [pauseMs, allowedMs] of [
  [0, 16_000],
  [12_000, 18_000],
] as const) {
  test(`a call that hangs is found after ${allowedMs} ms, if its process is paused for ${pauseMs} ms`, async () => {
    const violation = await play((program, scene) => {
      scene.world.soon(program.owner, () => program.within('the call', 11_000, 7000))
      if (pauseMs > 0) pause(program, scene, pauseMs)
      scene.world.run(scene.world.nowMs + 20_000, () => false)
    })
    assert.match(String(violation?.message), new RegExp(`the call has not ended after ${allowedMs} ms`))
  })
}
