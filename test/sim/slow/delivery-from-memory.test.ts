// Large commands wait in memory for an application that keeps up, and on the disk for any other.

import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { untilApplied } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import type { AppProfile, Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'

const commandBytes = 10_000
/** The cache holds no command by itself, and at most 25 for an application. */
const maxCachedBytes = 4000
const app: AppProfile = {
  memory: 'durable',
  lacksPositionHook: false,
  offersSnapshots: true,
  rejectedShare: 0,
  rejecting: 'all',
}

/** Returns a function that lists the entries that the member has read from its disk from now on. */
function watchReads({ storage }: Member): () => Promise<number[]> {
  const read = mock.method(storage ?? assert.fail(), 'read').mock
  return async () => (await Promise.all(read.calls.map(({ result }) => result ?? []))).flat().map(({ index }) => index)
}

function write(scene: Scene, count: number): number[] {
  const payload = Buffer.from('{"op":"set","key":"a","value":1}'.padEnd(commandBytes))
  const propose = () => scene.untilManaged().node?.proposeCommitted({ kind: 'json', key: null, payload }, 5000)
  return Array.from({ length: count }, () => scene.result(propose()).index)
}

const receivers: Record<string, Partial<Profile>> = { 'a listener': { listener: 'plain' }, hooks: { app } }
for (const [what, profile] of Object.entries(receivers)) {
  /** Resolves with the commands that the script has written, and with the reads of each member meanwhile. */
  async function play(script: (scene: Scene, set: (change: object) => void) => number[]) {
    const calm = calmProfile(3)
    const { written, reads } = await Scene.play(
      { ...calm, raft: { ...calm.raft, maxCachedBytes }, ...profile },
      (scene) => {
        scene.untilManaged()
        scene.run(5000)
        const reads = scene.members.map(watchReads)
        const set = (change: object) => {
          for (const member of scene.members) Object.assign(member.listener ?? member.app ?? {}, change)
        }
        const written = script(scene, set)
        set({ isDown: false, delayMs: 0.2 })
        scene.run(35_000)
        untilApplied(scene)
        return { written, reads }
      },
    )
    return { written, reads: await Promise.all(reads.map((read) => read())) }
  }

  test(`with ${what}, a short delay causes no read from the disk`, async () => {
    const { reads } = await play((scene, set) => {
      set({ delayMs: 100 })
      return write(scene, 15)
    })
    assert.deepEqual(reads, [[], [], []])
  })

  test(`with ${what}, a long delay moves the commands out of memory, and each is read once`, async () => {
    const { written, reads } = await play((scene, set) => {
      set({ delayMs: 2000 })
      return write(scene, 40)
    })
    for (const read of reads) {
      assert.deepEqual(read, [...new Set(read)])
      for (const index of written.slice(5, -1)) assert.ok(read.includes(index), `${index} has stayed in memory`)
    }
  })

  test(`with ${what}, no command waits in memory while the application is down`, async () => {
    const { written, reads } = await play((scene, set) => {
      set({ isDown: true })
      write(scene, 1)
      scene.run(500)
      return write(scene, 10)
    })
    for (const read of reads)
      for (const index of written.slice(0, -1)) assert.ok(read.includes(index), `${index} has stayed in memory`)
  })
}
