// What the scripts about hops and early commit share: a cluster in which only hops and syncs take time.

import { newestVersion } from '../../../src/common/cluster-version.ts'
import type { SessionEvent } from '../../../src/server/node/contract.ts'
import { untilEvent } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import type { Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'
import { nodeOf, timeoutMs } from '../year/kit.ts'

/** The leader, and two of its followers. */
export type Cast = Readonly<Record<'L' | 'A' | 'B', Member>>

export interface Delays {
  readonly hopMs: number
  readonly syncMs: number
}

/** The odd digits give each number of hops and syncs its own sum, which no timer has. */
export const slowDisks: Delays = { hopMs: 0.7501, syncMs: 2.003 }
export const slowLinks: Delays = { hopMs: 2.003, syncMs: 0.7501 }

export function steadyProfile(voters: number, { hopMs, syncMs } = slowDisks): Profile {
  const calm = calmProfile(voters)
  const network = { ...calm.network, latencyMs: hopMs, jitterMs: 0, bulkBytesPerMs: Number.POSITIVE_INFINITY }
  return { ...calm, network, syncMs, segmentBytes: 262_144 }
}

export function play<T>(profile: Profile, script: (scene: Scene, cast: Cast) => T): Promise<T> {
  return Scene.play(profile, (scene) => {
    scene.until('the version has risen', () => scene.invariants.model.version === newestVersion)
    const result = script(scene, settled(scene))
    scene.run(0)
    return result
  })
}

/** Removes the random delays, and lets the leader finish its own entries. */
export function settled(scene: Scene): Cast {
  for (const { disk, app, listener } of scene.members) {
    disk.isSteady = true
    if (app) app.delayMs = 0
    if (listener) listener.delayMs = 0
  }
  scene.untilManaged()
  scene.run(2000)
  const L = scene.untilManaged()
  const [A, B] = scene.members.filter((member) => member !== L) as [Member, Member]
  return { L, A, B }
}

/** Starts an operation. Returns a function that says whether it has ended. */
export type Begin = () => () => boolean

export function answerTo(request: Promise<unknown>): () => boolean {
  let isAnswered = false
  void request.then((answer) => {
    isAnswered = answer !== false
  })
  return () => isAnswered
}

/** What an operation waits for, such as `2h+1s` for two hops and one sync. With any other wait, its time. */
export function count(scene: Scene, begin: Begin): string {
  const { world, profile } = scene
  const startMs = world.nowMs
  let hasEnded = () => false
  world.soon(world.nature, () => {
    hasEnded = begin()
  })
  untilEvent(scene, () => hasEnded())
  const tookMs = world.nowMs - startMs
  for (let syncs = 0; syncs < 10; syncs++) {
    const hops = (tookMs - syncs * profile.syncMs) / profile.network.latencyMs
    if (Math.abs(hops - Math.round(hops)) < 1e-6) return `${Math.round(hops)}h+${syncs}s`
  }
  return `${tookMs.toFixed(3)} ms`
}

/** `events` grows with the stream of the session. */
export function openSession(scene: Scene, member: Member, name: string) {
  const { sessions } = nodeOf(member)
  const session = name.padEnd(16, '_')
  const events: SessionEvent[] = []
  scene.result(sessions.open(session, name, timeoutMs))
  sessions.attach(session, { event: (event) => void events.push(event) }, false)
  scene.until('the session is confirmed', () => events.some(({ type }) => type === 'alive'))
  return { session, events }
}
