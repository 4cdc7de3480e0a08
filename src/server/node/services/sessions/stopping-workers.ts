// A node that is told to stop together with its workers serves until they have finished their jobs. A worker that stops
// gives up its slots first, or stops taking. The others continue after a restart, so nothing waits for them.

import { encodeStoreCommand } from '../../../store/command.ts'
import type { MemberReports } from '../../members/member-reports.ts'
import type { CoreWith } from '../../shared/core.ts'
import type { Routing } from '../../writes/routing.ts'

type Uses = CoreWith<'peer' | 'raft' | 'state' | 'store' | 'voters', 'clock'>

/** Time for a worker to give up its slots, and after its last job to end its session. */
const noticeMs = 500
const checkEveryMs = 50

/** Whether any worker depends on this node: through its stream, or through its vote. */
export function servesWorkers({ store, voters, options }: Uses): boolean {
  if (voters.includes(options.id)) return store.queues.all().some(({ workers }) => workers.size > 0)
  const own = store.sessions.idsOf(options.id)
  return store.queues.all().some(({ workers }) => own.some((session) => workers.has(session)))
}

/**
 * Resolves with null when no worker that stops needs this node any more, and otherwise with the reason why the wait has
 * ended, as a clause. `onWait` is called once, when the first such worker is found.
 */
export async function outlastWorkers(
  core: Uses,
  { reports, routing }: { readonly reports: MemberReports; readonly routing: Routing },
  timeoutMs: number,
  onWait: () => void,
): Promise<string | null> {
  const { raft, options } = core
  const { clock } = options
  const startedMs = clock.monotonicMs()
  let leaderSeenMs = startedMs
  let quietSinceMs = startedMs
  let hasWaited = false
  while (true) {
    const nowMs = clock.monotonicMs()
    const isNeeded = isNeededByStoppingWorker(core, reports)
    if (isNeeded && !hasWaited) onWait()
    hasWaited ||= isNeeded
    if (raft.leader !== null) leaderSeenMs = nowMs
    // During an election, a worker cannot give up its slots.
    if (isNeeded || raft.leader === null) quietSinceMs = nowMs
    if (nowMs - quietSinceMs >= noticeMs) {
      await earlierWrites(routing, options.raft.electionTimeoutMaxMs)
      if (!isNeededByStoppingWorker(core, reports)) return null
      continue
    }
    if (nowMs - leaderSeenMs > 2 * options.raft.electionTimeoutMaxMs) return isNeeded ? 'it knows no leader' : null
    if (nowMs - startedMs >= timeoutMs || core.state !== 'running') return isNeeded ? 'the time is over' : null
    await new Promise<void>((resolve) => clock.after(checkEveryMs, resolve))
  }
}

/** On a slow disk, the slots that a worker has given up in time may not be in the store yet. */
async function earlierWrites(routing: Routing, timeoutMs: number): Promise<void> {
  const payload = encodeStoreCommand({ op: 'sweep' })
  // A cluster that cannot write this cannot finish a job either.
  await routing.propose({ kind: 'store', payload }, 'applied', timeoutMs).catch(() => {})
}

function isNeededByStoppingWorker(core: Uses, reports: MemberReports): boolean {
  const { store, options } = core
  const isForAll = isNeededForMajority(core, reports)
  // The store keeps a worker that wants no more jobs only while it runs jobs.
  return store.queues.all().some(({ workers }) =>
    workers.save().some(({ session, slots, takes }) => {
      if (slots > 0 || takes || !store.sessions.isOpen(session)) return false
      return isForAll || store.sessions.get(session)?.member === options.id
    }),
  )
}

/** When all machines stop at once, even a voter without workers must stay, or no job could be finished. */
function isNeededForMajority(core: Uses, reports: MemberReports): boolean {
  const { voters, options } = core
  const stays = (id: string) => id !== options.id && core.peer(id)?.connected && !reports.of(id)?.isStopping
  return voters.includes(options.id) && voters.filter(stays).length <= voters.length / 2
}
