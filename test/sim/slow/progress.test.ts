// Chosen histories for progress.ts and deadlines.ts. Their planted bugs are in bugs/node/loop.ts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Progress } from '../progress.ts'
import { calmProfile, Scene } from '../scene.ts'
import { runPlot } from '../status/history.ts'

test('a majority replaces a leader that it hears, but cannot answer', () =>
  Scene.play(calmProfile(3), (scene) => {
    const leader = scene.untilManaged()
    new Progress(scene).watch()
    for (const { id } of scene.members) scene.network.block(id, leader.id, true)
    scene.run(20_000)
  }))

test('a majority takes writes while the disk of its first leader stays full', async () => {
  const faults = [['filled-disk', 'leader']] as const
  const plot = { seed: 1, members: 3, learners: 0, receiver: 'durable', faults, calmMs: 1000 } as const
  assert.equal(await new Promise((resolve) => setImmediate(() => resolve(runPlot(plot).violation))), null)
})

test('the ticks of a quiet cluster come in time', () =>
  Scene.play(calmProfile(3), (scene) => {
    scene.untilManaged()
    scene.run(60_000)
  }))
