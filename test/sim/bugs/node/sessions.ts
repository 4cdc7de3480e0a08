// The planted bugs of src/server/node/services/sessions/. See planted-bugs.ts.

import { bug, type PlantedBug, withSessions } from '../bug.ts'

export const nodeSessionsBugs: readonly PlantedBug[] = [
  ...withSessions([
    // Sessions
    bug(
      'session confirmed by a leader that was replaced',
      'server/node/services/sessions/sessions.ts',
      'this.#askedMs = askedMs',
      `this.#askedMs = askedMs
    if (this.#core.raft.leader !== null) Reflect.set(this, 'hasLed', this.#core.raft.role.name === 'leader')
    else if (Reflect.get(this, 'hasLed')) this.#confirm(askedMs)`,
    ),
    bug(
      'session confirmed by a read lease',
      'server/node/services/sessions/sessions.ts',
      "validMs, 'read-index')",
      "validMs, 'lease')",
    ),
    bug(
      'session counted from the answer',
      'server/node/services/sessions/sessions.ts',
      '() => this.#confirm(askedMs)',
      '() => this.#confirm(this.#core.options.clock.monotonicMs())',
    ),
    bug(
      'session without a margin for wrong clocks',
      'server/node/services/sessions/local-session.ts',
      'freeAfterMs = 10_000',
      'freeAfterMs = 7600',
    ),
    bug(
      'session of a remote client ends with its connection',
      'server/node/services/sessions/local-session.ts',
      'if (this.#endMs !== Number.POSITIVE_INFINITY) return',
      '',
    ),
    bug(
      'session ended by a restart of its sidecar',
      'server/node/services/sessions/local-session.ts',
      'this.#endMs = this.#nowMs + freeAfterMs',
      'this.#endMs = this.#nowMs + 100',
    ),
    // Locks
    bug(
      'lock freed before its holder can know',
      'server/node/services/sessions/local-session.ts',
      'freeMs: this.#confirmedMs + freeAfterMs',
      'freeMs: 0',
    ),
    bug(
      'lock never freed after it was lost',
      'server/node/services/sessions/local-session.ts',
      'if (nowMs >= freeMs)',
      'if (false)',
    ),
    // Jobs
    bug(
      'job not announced after a restart or a snapshot',
      'server/node/services/sessions/local-session.ts',
      ', ...this.#runningJobs()]',
      ']',
    ),
  ]),
]
