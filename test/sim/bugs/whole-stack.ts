// The planted bugs of the API, the client, the hooks and defineMachine. Most bring back a fault that was once fixed.
// See planted-bugs.ts.

import { bug, bugs, inWholeStack, type PlantedBug } from './bug.ts'

export const wholeStackBugs: readonly PlantedBug[] = [
  {
    ...bugs('barrier joins a request in flight', [
      ['js/client/barriers.ts', '      this.#unsent.delete(kind)\n', ''],
      [
        'js/client/barriers.ts',
        'this.#send(options, signal))',
        'this.#send(options, signal)).finally(() => this.#unsent.delete(kind))',
      ],
    ]),
    needsWholeStack: ['listener'],
    directed: 'test/real/quick/client/calls/barriers.test.ts: a barrier never joins a request that has begun',
  },
  // The API
  ...inWholeStack(
    ['mails'],
    [
      bugs('cancel by filter skips busy jobs', [
        ['server/api/jobs/many-jobs.ts', 'const maxRounds = 20', 'const maxRounds = 1'],
        ['server/api/jobs/many-jobs.ts', "return state === 'running'\n", 'return false\n'],
      ]),
      bug(
        'retry of all jobs takes the risky ones unasked',
        'server/api/jobs/many-jobs.ts',
        "takesRisks = query.retryRisk === 'true'",
        "takesRisks = query.retryRisk !== 'false'",
      ),
      bug(
        'retry by filter ignores hasFailureJob',
        'server/api/jobs/job-filter.ts',
        "query.hasFailureJob === undefined ? null : query.hasFailureJob === 'true'",
        'null',
      ),
    ],
  ),
  ...inWholeStack(
    ['orders'],
    [
      bug(
        'retry by filter runs a child whose failure was read',
        'server/api/jobs/many-jobs.ts',
        'conditions: isTooRisky(job) ? null : conditionsOnParent(node.store, job), countsAs',
        'countsAs',
      ),
    ],
  ),
  ...inWholeStack(
    ['hooks'],
    [
      bug(
        'barrier does not wait for the application',
        'server/api/commands/barrier.ts',
        "node.readBarrier('application', leftMs, mode)",
        "node.readBarrier('store', leftMs, mode)",
      ),
    ],
  ),
  // The client
  {
    ...bug(
      'holder of a lock ignores its expired session',
      'js/client/session/locks.ts',
      "expired: () => this.#each(['held'], (claim) => lose(claim, 'unconfirmed')),",
      'expired: () => {},',
    ),
    needsWholeStack: ['locks'],
    directed: 'test/sim/whole/slow/frozen-node.test.ts: a holder stops before its lock passes on',
  },
  ...inWholeStack(
    ['orders'],
    [
      bug(
        'end of a run leaves a rejection unhandled',
        'js/client/jobs/workflow/stray-rejections.ts',
        '  filter.ignored.add(error)\n',
        '',
      ),
      bug(
        'progress lets a wait win a race',
        'js/client/jobs/workflow/workflow.ts',
        'if (this.#hasOpenCall) return\n',
        'return await written\n',
      ),
      bug(
        'replay changes the winner of a race',
        'js/client/jobs/workflow/step.ts',
        'await order.add(numberOf(success), Promise.resolve(success.result))',
        'success.result',
      ),
    ],
  ),
  ...inWholeStack(
    ['orders', 'deployment'],
    [
      bug(
        'workflow takes the version of its worker',
        'js/client/jobs/attempt.ts',
        'this.version = jobVersionOf(this.job, ofWorker)',
        'this.version = ofWorker',
      ),
    ],
  ),
  ...inWholeStack(
    ['mails'],
    [
      bug(
        'cancelled job frees its place while it runs',
        'js/client/jobs/workers.ts',
        "        drop(attempt, 'cancelled', reason)\n        inBackgroundAfter",
        "        drop(attempt, 'cancelled', reason)\n        void freePlace(transactions, job)\n        inBackgroundAfter",
      ),
    ],
  ),
  ...inWholeStack(
    ['mails', 'deployment'],
    [
      bug(
        'stopping worker releases a job that still runs',
        'js/client/jobs/workers.ts',
        'const abortPatienceMs = 1000',
        'const abortPatienceMs = 0',
      ),
    ],
  ),
  // The hooks
  ...inWholeStack(
    ['hooks', 'deployment'],
    [
      bug(
        'streamed snapshot shows later commands',
        'js/client/hooks.ts',
        '} else await sendParts(out, response, onError)',
        '} else void sendParts(out, response, onError)',
      ),
      bug(
        'snapshot ignores the option json',
        'js/client/hooks.ts',
        ', json: stateFormat = stateJson } = options',
        ' } = options, stateFormat = stateJson',
      ),
      bug(
        'sidecar keeps closing hooks open',
        'js/client/hooks/connections.ts',
        'if (!server.listening) server.closeIdleConnections()',
        '',
      ),
    ],
  ),
  // defineMachine
  ...inWholeStack(
    ['machine'],
    [
      bugs('read sorts the state', [
        [
          'js/machine/reading.ts',
          'return reading(() => copyOf(look(state, { version })))',
          'return writing(() => copyOf(look(state, { version })))',
        ],
        ['js/machine/reading.ts', "import { reading } from './guards.ts'", "import { writing } from './guards.ts'"],
      ]),
      {
        ...bug(
          'late use of a draft ends the process',
          'js/machine/running.ts',
          '        ignoreRejections(error)\n',
          '',
        ),
        // The product throws this TypeError on purpose. The bug leaves it unhandled.
        failsWith: /^no rejection is unhandled: TypeError: Cannot use /,
      },
      bug(
        'failed command keeps its changes',
        'js/machine/replica.ts',
        'const isAtomic = command.names.includes(atomicMark)',
        'const isAtomic = false',
      ),
      bug(
        'read turns a Buffer into a Uint8Array',
        'js/machine/clone.ts',
        'if (isObject(cloned)) restoreBuffers(cloned, value, new Set())',
        '',
      ),
    ],
  ),
  ...inWholeStack(
    ['machine', 'deployment'],
    [
      bug(
        'upgrade is not rehearsed',
        'js/machine/upgrader.ts',
        'if (needsRehearsal(rules, this.#contents)) rehearse(rules, this.#contents, Date.now())',
        '',
      ),
    ],
  ),
]
