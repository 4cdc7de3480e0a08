// The kinds of program that need a step in an upgrade from release 0.12, as the changelog lists them.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../../scripts/harness/until.ts'
import { whyNoGo, whyNoPython } from '../apps/service-process.ts'
import {
  hooksInGo,
  hooksInJavaScript,
  hooksInPython,
  libraryListener,
  machine,
  plainHooks,
  plainListener,
  type Source,
} from './applications.ts'
import type { Age } from './releases.ts'
import { asHooks, asListener, type Deployment, type Site } from './site.ts'

export interface Stage {
  readonly nodes: Age
  readonly library: Age
  readonly hasStep: boolean
}

export interface Kind {
  readonly when: 'before the nodes' | 'with the nodes' | 'with the library'
  readonly deployment: (stage: Stage) => Pick<Deployment, 'source' | 'settings'>
  /** How a user learns that the step is missing. */
  readonly loud: {
    readonly through: 'the status' | 'an error' | 'the exit of the node' | 'the exit of the application'
    readonly says: RegExp
  }
  /** Runs once, before the first order. */
  readonly begin?: (site: Site) => Promise<unknown>
  /** What the user does at each stage, apart from orders. */
  readonly use?: (site: Site, stage: Stage) => Promise<unknown>
  /** What the message asks for in addition, if the step comes late. */
  readonly repair?: (site: Site) => Promise<unknown>
  readonly size?: number
  readonly commandOf?: (name: string) => string
  /** Reason to skip its tests, or false. */
  readonly whyNot?: () => string | false
}

const withoutSecret = (source: Source): Kind => ({
  when: 'with the library',
  deployment: ({ hasStep }) => ({
    source,
    settings: (url) => ({ ...asHooks(url), ...(!hasStep && { APP_SECRET: '' }) }),
  }),
  loud: { through: 'the exit of the application', says: /APP_SECRET/ },
})

const machineCalls: Pick<Kind, 'commandOf' | 'begin'> = {
  commandOf: (name) => JSON.stringify({ call: 'order', args: name }),
  // A call from before the machine's first start would be refused.
  begin: (site) => until('the machine to start', () => existsSync(site.machines[0].ordersFile)),
}

const notAtomic = (step: string): Kind => ({
  ...machineCalls,
  when: 'with the library',
  deployment: ({ hasStep }) => ({ source: machine(hasStep ? step : ''), settings: asHooks }),
  loud: { through: 'the status', says: /`version: 2`.*`atomic: false`/ },
})

/** Each process of the application gives other results, so a replay differs. */
const withOwnResults = (hooks: typeof hooksInGo, result: string, optOut: string): Kind => ({
  when: 'with the library',
  deployment: ({ hasStep }) => ({ source: hooks({ result, options: hasStep ? optOut : '' }), settings: asHooks }),
  loud: { through: 'the status', says: /"critical".*deterministic: false/ },
})

const largeAmount = (name: string) => `{"name":"${name}","amount":9007199254740993}`

const inWorkers = (serve: string) => `
if (cluster.isPrimary) for (const worker of [cluster.fork(), cluster.fork()]) worker.on('exit', process.exit)
else ${serve}`

/** As `gunicorn --preload` does, it forks after `listen`. The child then reads. */
const readsInFork = `
if os.fork() == 0:
    from raft_sidecar import Sidecar
    Sidecar().barrier(timeout=60)
    os._exit(0)
if os.wait()[1] != 0:
    os._exit(1)`

const backUp = (site: Site) => site.run(site.node, 'snapshot', join(site.cluster.directory, `${randomUUID()}.snapshot`))

export const kinds: Readonly<Record<string, Kind>> = {
  'hooks in JavaScript without a secret': withoutSecret(hooksInJavaScript()),
  'hooks in Python without a secret': { ...withoutSecret(hooksInPython()), whyNot: whyNoPython },
  'hooks in Go without a secret': { ...withoutSecret(hooksInGo()), whyNot: whyNoGo },
  'a machine without a secret': { ...withoutSecret(machine('atomic: true')), ...machineCalls },
  'a machine that becomes atomic': notAtomic('version: 2'),
  'a machine that stays not atomic': notAtomic('atomic: false'),

  'a listener that answers with a web page': {
    when: 'before the nodes',
    deployment: ({ hasStep }) => ({
      source: plainListener(hasStep ? {} : { answer: "response.end('<!DOCTYPE html><html>Thank you</html>')" }),
      settings: asListener,
    }),
    loud: { through: 'the status', says: /web page/ },
  },

  'a listener that calls the barrier': {
    when: 'before the nodes',
    deployment: ({ hasStep }) => ({
      source: plainListener({ first: `await barrier('${hasStep ? '&wait=applied' : ''}')` }),
      settings: asListener,
    }),
    loud: { through: 'the status', says: /wait=applied/ },
  },

  "a listener's health check that calls the barrier": {
    when: 'before the nodes',
    deployment: ({ hasStep }) => ({
      source: plainListener({ health: `await barrier('${hasStep ? '&wait=applied' : ''}')` }),
      settings: (url) => ({ ...asListener(url), APP_HEALTH: '/healthz' }),
    }),
    loud: { through: 'the status', says: /wait=applied/ },
  },

  'a script that skips a command that a listener has taken': {
    when: 'before the nodes',
    deployment: () => ({ source: plainListener(), settings: asListener }),
    async use(site, { hasStep }) {
      const index = await until('an order', () => site.tryOrder())
      await site.run(site.node, 'status', '--wait', '--delivered')
      const url = `${site.node.apiUrl}/v1/commands/${index}/skip?timeout=60s${hasStep ? '&strict=false' : ''}`
      const answer = await fetch(url, { method: 'POST' })
      assert.equal(answer.status, 200, await answer.text())
    },
    loud: { through: 'an error', says: /no-strict|strict=false/ },
  },

  'hooks in JavaScript that add a large integer': {
    when: 'with the library',
    commandOf: largeAmount,
    deployment: ({ hasStep }) => ({
      source: hooksInJavaScript({ result: '1 + command.amount', options: hasStep ? 'json: JSON' : '' }),
      settings: asHooks,
    }),
    loud: { through: 'the status', says: /Cannot mix BigInt.*`json: JSON`/ },
  },

  'a listener in JavaScript that adds a large integer': {
    when: 'with the library',
    commandOf: largeAmount,
    deployment: ({ hasStep }) => ({
      source: libraryListener({ name: '1 + command.amount && command.name', options: hasStep ? 'json: JSON' : '' }),
      settings: asListener,
    }),
    loud: { through: 'the status', says: /Cannot mix BigInt.*`json: JSON`/ },
  },

  'hooks in memory that listen in the workers of node:cluster': {
    when: 'with the library',
    deployment: ({ hasStep }) => ({
      source: hooksInJavaScript(hasStep ? {} : { start: inWorkers('await hooks.listen(Number(PORT))') }),
      settings: asHooks,
    }),
    loud: { through: 'the exit of the application', says: /needs one process/ },
  },

  'hooks in memory that are mounted in the workers of node:cluster': {
    when: 'with the library',
    deployment: ({ hasStep }) => ({
      source: hooksInJavaScript(hasStep ? {} : { start: inWorkers("createServer(hooks).listen(PORT, '127.0.0.1')") }),
      settings: asHooks,
    }),
    loud: { through: 'the status', says: /needs one process/ },
  },

  'hooks in Python that keep their state in a process that forks': {
    when: 'with the library',
    whyNot: whyNoPython,
    deployment: ({ hasStep }) => ({
      source: hooksInPython(hasStep ? {} : { afterListen: readsInFork }),
      settings: asHooks,
    }),
    loud: { through: 'the exit of the application', says: /Run one worker/ },
  },

  'hooks without a secret after express.json()': {
    when: 'with the library',
    deployment: ({ library, hasStep }) => ({
      source: hooksInJavaScript({
        options: library === 'new' ? `secret: null, ${hasStep ? 'json: JSON' : ''}` : '',
        start:
          "const { default: express } = await import('express')\nexpress().use(express.json()).use('/raft', hooks).listen(PORT, '127.0.0.1')",
      }),
      settings: (url) => ({ ...asHooks(url), APP_SECRET: '' }),
    }),
    loud: { through: 'the status', says: /mount the hooks before it/ },
  },

  'hooks in Python whose snapshot has a number as a key': {
    when: 'with the library',
    whyNot: whyNoPython,
    deployment: ({ hasStep }) => ({
      // With a digest, the library of 0.12 refuses such a key too.
      source: hooksInPython({ hasDigest: false, seats: hasStep ? '{"7": "ada"}' : '{7: "ada"}' }),
      settings: asHooks,
    }),
    use: backUp,
    loud: { through: 'an error', says: /Give texts as keys/ },
  },

  // Two nodes that call one application are like instances that share a database.
  'hooks on a shared database': {
    when: 'before the nodes',
    size: 2,
    deployment: ({ hasStep }) => ({
      source: plainHooks(),
      settings: (url, firstUrl) => asHooks(hasStep ? url : firstUrl),
    }),
    loud: { through: 'the status', says: /share a database.*listener/ },
    async repair({ cluster, node }) {
      await cluster.kill(node.id, 'SIGTERM')
      cluster.start(node.id)
    },
  },

  'hooks in JavaScript whose results differ': withOwnResults(hooksInJavaScript, 'process.pid', 'deterministic: false'),
  'hooks in Python whose results differ': {
    ...withOwnResults(hooksInPython, 'os.getpid()', 'deterministic=False'),
    whyNot: whyNoPython,
  },
  'hooks in Go whose results differ': {
    ...withOwnResults(hooksInGo, 'os.Getpid()', 'Nondeterministic: true,'),
    whyNot: whyNoGo,
  },

  'hooks whose snapshot has no length': {
    when: 'before the nodes',
    deployment: ({ hasStep }) => ({ source: plainHooks({ sendsLength: hasStep }), settings: asHooks }),
    use: backUp,
    loud: { through: 'an error', says: /Content-Length/i },
  },

  'hooks without /position': {
    when: 'before the nodes',
    deployment: ({ hasStep }) => ({ source: plainHooks({ hasPosition: hasStep }), settings: asHooks }),
    loud: { through: 'the status', says: /add GET \/position/ },
  },

  'a node that gives up its hooks': {
    when: 'with the nodes',
    deployment: ({ nodes, hasStep }) => ({
      source: plainHooks(),
      settings: (url) => (nodes === 'old' ? asHooks(url) : hasStep ? { APP_URL: 'none' } : {}),
    }),
    loud: { through: 'the exit of the node', says: /APP_URL=none/ },
  },

  'a node whose APP_URL gets lost': {
    when: 'with the nodes',
    deployment: ({ nodes, hasStep }) => ({
      source: hooksInJavaScript(),
      settings: (url) => (nodes === 'old' || hasStep ? asHooks(url) : { APP_URL: '' }),
    }),
    loud: { through: 'the exit of the node', says: /APP_URL/ },
  },
}
