// A listener's delivery with a scripted route and a fake clock.

import assert from 'node:assert/strict'
import { judgeListenerAnswer, judgeProbeAnswer } from '../../../src/server/delivery/http/answers.ts'
import type { HealthGate } from '../../../src/server/delivery/http/health.ts'
import { unanswered } from '../../../src/server/delivery/http/no-answer.ts'
import { ListenerDelivery } from '../../../src/server/delivery/listener/listener.ts'
import type { ListenerRequest } from '../../../src/server/delivery/listener/parts.ts'
import type { ProbeSetting } from '../../../src/server/delivery/listener/probing.ts'
import type { DeliveryAttempt } from '../../../src/server/node/ports.ts'
import { FakeClock, FakeLog } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { commands, recordLog } from './kit.ts'

export type Answer = readonly [status: number, body?: string, retryAfter?: string]

/** The log has the commands 1 to 6, but entry 3 is not a command. */
export function setUp(position = 0) {
  const log = Object.assign(new FakeLog(), {
    commandBeforeLog: 0 as number | null,
    unskippedBeforeLog: null,
    hasAllCommandsAfter: () => false,
    otherListeners: () => ({ working: null as string | null, mayWork: true }),
    savedCommitIndex: Infinity,
  })
  log.append(...commands(1, 2), entry({ term: 3, index: 3, kind: 'noop' }), ...commands(4, 6))
  const clock = new FakeClock()
  const route = {
    calls: [] as string[],
    isConnecting: false,
    /** Whether its answers have the header `raft-probe`. */
    takesProbes: false,
    answer: (_request: ListenerRequest): Answer | Error | Promise<Answer | Error> => [200],
  }
  const disk = {
    isFull: false,
    saved: { index: position, position, missed: 0, missedAtMs: 0, taken: 0, foreign: 0, doubted: 0, takesProbes: 0 },
  }
  const attempts: DeliveryAttempt[] = []
  async function post(request: ListenerRequest) {
    const { after, isMissed, commands } = request
    route.calls.push(
      `${isMissed ? 'missed ' : ''}${commands.length === 0 ? 'probe' : `${after}: ${commands.map(({ index }) => index).join(' ')}`}`,
    )
    const answer = await route.answer(request)
    if (answer instanceof Error) return { ...unanswered(answer), http: null }
    const [status, body = '', retryAfter = null] = answer
    const http = { status, body, retryAfter, takesProbes: route.takesProbes }
    return { ...(commands.length === 0 ? judgeProbeAnswer : judgeListenerAnswer)(http, 0), http }
  }
  async function start({ probes = 'auto' as ProbeSetting, gate = null as HealthGate | null } = {}) {
    const listener = new ListenerDelivery({
      hook: { post, isConnecting: route.isConnecting, close: async () => {} },
      place: {
        load: () => ({ ...disk.saved, renumberedAfter: 0, renumberedThrough: 0 }),
        async save(place) {
          if (disk.isFull) throw new Error('no space')
          disk.saved = place
        },
      },
      gate,
      probes,
      clock,
      random: () => 1,
      logger: recordLog([]),
      onFatal: assert.fail,
      maxBatchCommands: 100,
      maxBatchBytes: 1000,
    })
    listener.start(log, { answered: (attempt) => attempts.push(attempt), listenerMoved: () => {} })
    listener.commit(log.entries.length)
    await clock.settle()
    return listener
  }
  function compact(through: number, commandBeforeLog: number | null) {
    log.compact(through)
    log.commandBeforeLog = commandBeforeLog
  }
  return { log, clock, route, disk, attempts, start, compact }
}

export function strictAt(position: number, positionTimestamp?: unknown) {
  return ({ after }: ListenerRequest): Answer =>
    after === position ? [204] : [409, JSON.stringify({ position, positionTimestamp })]
}
