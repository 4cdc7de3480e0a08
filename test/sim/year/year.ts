// The days of an ordinary cluster: its users, its operator, and what both expect each day. Each day runs for a few
// seconds around midnight, and the clocks jump over the rest.

import assert from 'node:assert/strict'
import { newestVersion, since } from '../../../src/common/cluster-version.ts'
import { unreadQueue } from '../../../src/common/workflow.ts'
import { signed } from '../../../src/server/store/audit/signature.ts'
import { storeCommand } from '../coordination/stage.ts'
import type { Member } from '../member.ts'
import type { Profile } from '../profile.ts'
import { calmProfile, type Scene } from '../scene.ts'
import { epochMs } from '../world/clock.ts'
import { dayMs, hourMs, nodeOf, problemsOf, send, settle, skip, start, stop, timeoutMs, transaction } from './kit.ts'
import { Visit } from './visit.ts'

/** The operator's routine repeats after this many days. */
export const cycleDays = 28
export const upgradeDay = 10
const keepMs = 23 * hourMs

/** The nodes begin with the previous release. */
export function yearProfile(seed: number): Profile {
  const calm = calmProfile(3)
  const machine = { deterministic: true, digest: true, firstRelease: 1, isUpgraded: true }
  return {
    ...calm,
    seed,
    faults: new Set(['mixed-versions']),
    arePermanent: true,
    hasSessions: true,
    checksStatus: true,
    app: {
      memory: 'none',
      lacksPositionHook: false,
      offersSnapshots: true,
      rejectedShare: 0,
      rejecting: 'all',
      machine,
    },
    // A short log reaches its full length within the first weeks.
    raft: { ...calm.raft, maxLogEntries: 50 },
    segmentBytes: 8192,
    pastBytes: 2 ** 30,
    limits: { ...calm.limits, maxIdempotencyKeys: 100_000, maxStoreBytes: 2 ** 28 },
  }
}

export class Year {
  /** Its process runs from the upgrade to the end, because a restart would hide what grows in memory. */
  readonly veteran: Member
  readonly #scene: Scene
  #day = 0

  constructor(scene: Scene) {
    this.#scene = scene
    this.veteran = scene.members[0] as Member
    const leader = scene.untilManaged()
    const timing = { kind: 'cron', cron: '0 0 * * *', timezone: 'UTC' } as const
    send(scene, leader, {
      op: 'schedule',
      name: 'midnight',
      timing,
      missed: 'skip',
      job: { queue: 'daily' },
      json: '1',
    })
    send(scene, leader, { op: 'configure', queue: 'mails', settings: { groupRate: { jobs: 1, perMs: hourMs } } })
    send(scene, leader, { op: 'configure', queue: 'quota', settings: { rate: { jobs: 1, perMs: keepMs } } })
  }

  live(day: number): void {
    this.#day = day
    this.#awaitMidnight()
    this.#use()
    this.#backUp()
    this.#operate()
    this.#checkStatus()
    if (day % 7 === 2) this.#comeTooEarly()
  }

  get #running(): readonly Member[] {
    return this.#scene.members.filter(({ isRunning }) => isRunning)
  }

  get #host(): Member {
    return this.#running[this.#day % this.#running.length] as Member
  }

  #awaitMidnight(): void {
    const { clock } = this.veteran
    const dueMs = (Math.floor(epochMs / dayMs) + this.#day) * dayMs
    settle(this.#scene)
    skip(this.#scene, dueMs - 1000 - clock.unixMs)
    const waiting = () => nodeOf(this.veteran).store.queues.get('daily')?.jobs.byState.waiting.size ?? 0
    this.#scene.until('the daily job is added', () => waiting() > 0, 10_000)
    assert(clock.unixMs >= dueMs, 'the daily job is early')
  }

  #use(): void {
    const day = this.#day
    const node = nodeOf(this.#host)
    const visit = new Visit(this.#scene, this.#host, `client-${day}`)
    const { session } = visit
    const queue = `import-${day}`
    assert.equal(node.store.get(`cache/${day - 1}`), null, 'a key outlives its TTL')
    visit.send({ op: 'lock', lock: queue, session, claim: session, waits: false })
    visit.send(
      transaction(
        { op: 'set', key: `cache/${day}`, json: '1', ttlMs: keepMs },
        { op: 'set', key: `present/${day}`, json: '1', session },
        { op: 'set', key: `order/${day}`, json: '1' },
        { op: 'delete', key: `order/${day - 3}` },
        { op: 'add', queue, id: `file-${day}`, json: '1' },
        { op: 'send', queue, id: `file-${day}`, name: `note-${day}`, json: '1' },
        { op: 'add', queue: 'mails', group: `tenant-${day}`, unique: `mail-${day}`, json: '1' },
      ),
    )
    const timing = { kind: 'every', everyMs: 1000 * dayMs } as const
    visit.send({ op: 'schedule', name: queue, timing, missed: 'skip', job: { queue }, json: '1' })
    if (day > 1) visit.send({ op: 'unschedule', name: `import-${day - 1}` })
    assert.deepEqual([visit.work(queue), visit.work('mails')], [1, 1])
    assert.equal(visit.work(unreadQueue), Number(node.store.version >= since.unreadQueue), 'the note is unread')
    this.#expectDailyJobs(visit, 1)
    const payload = Buffer.from(JSON.stringify({ op: 'set', key: 'a', value: day }))
    const command = { kind: 'json', key: `order-${day}`, payload } as const
    this.#scene.invariants.proposed(command)
    this.#scene.result(node.propose(command, timeoutMs))
    this.#scene.result(node.readBarrier('application', timeoutMs))
    visit.end(day % 4 !== 0)
  }

  /** Before their time is over, the id is still kept and the rate still holds. */
  #comeTooEarly(): void {
    skip(this.#scene, keepMs - hourMs)
    const visit = new Visit(this.#scene, this.#host, `early-${this.#day}`)
    this.#expectDailyJobs(visit, 0)
    visit.end(true)
  }

  #expectDailyJobs(visit: Visit, count: number): void {
    visit.send(
      transaction(
        { op: 'add', queue: 'reports', id: 'report', settings: { keepMs }, json: '1' },
        { op: 'add', queue: 'quota', unique: 'call', json: '1' },
      ),
    )
    const ran = { scheduled: visit.work('daily'), underRate: visit.work('quota'), withKeptId: visit.work('reports') }
    assert.deepEqual(ran, { scheduled: count, underRate: count, withKeptId: count })
  }

  #backUp(): void {
    for (const member of this.#day % 7 === 0 ? this.#running : [this.veteran]) {
      const node = nodeOf(member)
      const backup = this.#scene.result(node.openBackup())
      void backup.close()
      const { index, sizeBytes } = backup.snapshot
      const outcome = { kind: 'saved', index, sizeBytes, isComplete: true } as const
      send(this.#scene, member, { op: 'backup', member: member.id, maxAgeMs: 2 * dayMs, outcome })
    }
  }

  #operate(): void {
    const scene = this.#scene
    const day = this.#day
    const other = scene.members[1 + (Math.floor(day / cycleDays) % 2)] as Member
    if (day === upgradeDay) {
      for (const member of scene.members) this.#reboot(member)
      scene.until('the cluster version rises', () => nodeOf(this.veteran).store.version === newestVersion)
    }
    if (day <= upgradeDay) return
    if (day % 90 === 0) for (const { app } of scene.members) app?.deploy(app.release + 1)
    if (day % 7 === 3) this.#reboot(other)
    // The leader dies on a Friday, and is repaired on Monday.
    if (day % cycleDays === 12) {
      this.#makeLeader(other)
      other.losePower()
    }
    if (day % cycleDays === 15) start(scene, other)
    if (day % cycleDays === 18) this.#makeLeader(this.veteran)
  }

  #reboot(member: Member): void {
    stop(this.#scene, member)
    member.losePower()
    start(this.#scene, member)
  }

  #makeLeader({ id }: Member): void {
    const node = nodeOf(settle(this.#scene))
    const action = { id: `transfer-${this.#day}`, action: 'transfer', subject: id, detail: null, by: 'operator' }
    const { payload } = storeCommand({ op: 'note', isAction: true })
    const note = signed(payload, { ...action, node: node.id, state: 'done' })
    this.#scene.result(node.propose({ kind: 'store', payload: note }, timeoutMs))
    this.#scene.result(node.transferLeadership(id, timeoutMs))
  }

  #checkStatus(): void {
    const scene = this.#scene
    const dead = scene.members.find(({ isRunning }) => !isRunning)
    const problems = () => this.#running.flatMap(problemsOf)
    const isTrue = () => (dead ? problems().some(({ member }) => member === dead.id) : problems().length === 0)
    for (let seconds = 0; !isTrue(); seconds++) {
      assert(seconds < 120, `${dead?.id ?? 'no machine'} is dead, and the status has ${JSON.stringify(problems())}`)
      scene.run(1000)
    }
  }
}
