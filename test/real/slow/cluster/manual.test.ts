// Runs every example of the README and the manual. Only the ports are replaced. In a program, a comment "prints: TEXT"
// names a part of the output. test/tools/cluster/manual-examples.ts explains what else a page can say about a block.
//
// For one page: PAGE=docs/jobs/jobs.md npm test -- cluster/manual.test

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { describe, it } from 'node:test'
import { transformSync } from 'esbuild'
import { project } from '../../../../scripts/build/compile.ts'
import { appSecret } from '../../../../scripts/harness/app-secret.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import {
  type Example,
  examplesOf,
  installInto,
  pagesOfManual,
  promisedBy,
} from '../../../tools/cluster/manual-examples.ts'
import { assertAsShown } from '../../../tools/cluster/shown-output.ts'

const usualPort = /(?<=127\.0\.0\.1:|localhost:|listen\()\d{4}/g
const ci = '.ci/run'
const hasPython = spawnSync('python3', ['-V']).status === 0

describe('the examples of the manual', { concurrency: 2 }, () => {
  for (const page of process.env.PAGE?.split(' ') ?? pagesOfManual()) {
    it(`print what ${page} says`, async (t) => {
      const examples = examplesOf(page)
      for (const { testedBy, line } of examples) {
        const name = page === 'README.md' ? page : relative('docs', page)
        const isNamed = [null, ci].includes(testedBy) || readFileSync(String(testedBy), 'utf8').includes(name)
        assert.ok(isNamed, `${page}:${line}: ${testedBy} does not name this page`)
      }
      const own = examples.filter(({ testedBy }) => testedBy === null)
      if (own.length === 0) return
      if (!hasPython && own.some(({ language }) => language === 'python')) return t.skip('needs python3')
      // The examples of a page share this node. Its directory is their working directory.
      const shared = await ClusterProcesses.start({ size: 1 })
      t.after(() => shared.close())
      await installInto(shared.directory)
      await shared.leader()
      for (const example of own)
        await check(example, shared).catch(({ message }) => assert.fail(`${page}:${example.line}: ${message}`))
    })
  }

  it('in docs/examples/jobs.py print what their comments say', { skip: !hasPython && 'needs python3' }, async (t) => {
    const node = await ClusterProcesses.start({ size: 1 })
    t.after(() => node.close())
    await node.leader()
    const code = readFileSync('docs/examples/jobs.py', 'utf8')
    assert.ok(promisedBy({ code }).length > 0)
    await check({ language: 'python', code, output: null, line: 1, testedBy: null }, node)
  })

  it('of the README name the commands that CI runs', () => {
    const commands = examplesOf('README.md')
      .filter(({ testedBy }) => testedBy === ci)
      .flatMap(({ code }) => code.match(/npm (ci|test|run test:slow)/g) ?? [])
    assert.ok(commands.length > 0)
    for (const command of commands) assert.ok(readFileSync(ci, 'utf8').split(/\n */).includes(command), command)
  })
})

async function check(example: Example, shared: ClusterProcesses): Promise<void> {
  const startsMachine = example.language !== 'python' && example.code.includes('.start()')
  const numbers = [...new Set(['4001', ...(startsMachine ? ['8080'] : []), ...(example.code.match(usualPort) ?? [])])]
  const free = await freePorts(numbers.length)
  const ports = new Map(numbers.map((number, i) => [number, Number(free[i])]))
  if (/raft-sidecar run(?!-)/.test(example.code)) return run(example, ports, shared.directory)
  if (!ports.has('8080') || example.language === 'sh')
    return run(example, ports.set('4001', shared.get('n1').apiPort), shared.directory)

  // An application needs a log of its own.
  const env = () => ({ APP_URL: `http://127.0.0.1:${ports.get('8080')}/raft` })
  const own = await ClusterProcesses.start({ size: 1, env })
  try {
    await run(example, ports.set('4001', (await own.leader()).apiPort), shared.directory)
  } finally {
    await own.close()
  }
}

async function run(example: Example, ports: ReadonlyMap<string, number>, cwd: string): Promise<void> {
  const text = example.code
    .replace(/\bnpx (?=raft-sidecar|tsx)/g, '')
    .replaceAll('raft-sidecar dev ', 'raft-sidecar dev --port 0 ')
    .replace(usualPort, (number) => String(ports.get(number)))
  const [program = '', ...args] = commandOf(example.language, text)
  const env = {
    PATH: `${cwd}:${join(project, 'node_modules/.bin')}:${process.env.PATH}`,
    API_LISTEN: `127.0.0.1:${ports.get('4001')}`,
    RAFT_SIDECAR_URL: `http://127.0.0.1:${ports.get('4001')}`,
    ...(ports.has('8080') && { RAFT_APP_URL: `http://127.0.0.1:${ports.get('8080')}/raft` }),
    APP_SECRET: appSecret,
    PYTHONPATH: join(project, 'src/python'),
  }
  const child = spawn(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
  let output = ''
  let errors = ''
  child.stdout.on('data', (chunk) => {
    output += chunk
  })
  child.stderr.on('data', (chunk) => {
    errors += chunk
  })
  const closed = once(child, 'close')
  const promised = promisedBy(example)
  const missing = () => promised.filter((line) => !output.includes(line))
  // A worker in Python runs until it gets a signal.
  const runsOn = example.language === 'python' && promised.length > 0 && example.code.includes('.work(')
  const isDone = () => child.exitCode !== null || child.signalCode !== null || (runsOn && missing().length === 0)
  await until('the end of the example', isDone)
    .catch((error) => assert.fail(`${error}\n${output}${errors}`))
    .finally(() => child.kill())
  const ending = { exit: await closed, missing: missing() }
  assert.deepEqual(ending, { exit: [0, null], missing: [] }, `${JSON.stringify(ending)}\n${output}${errors}`)
  if (example.output !== null) assertAsShown(output, example.output)
}

function commandOf(language: string, text: string): readonly string[] {
  switch (language) {
    case 'js':
      return [
        process.execPath,
        '--input-type=module',
        '--eval',
        `${text}\nif (typeof raft === 'object') await raft.close()`,
      ]
    case 'ts':
      return commandOf('js', transformSync(text, { loader: 'ts' }).code)
    case 'sh':
      return ['bash', '-ec', `trap 'for pid in $(jobs -p); do kill $pid; done; wait' EXIT\nexec 2>&1\n${text}`]
    case 'python':
      return ['python3', '-uBc', text]
    default:
      return assert.fail(`Cannot run an example in ${language}: name the test that does, with "tested by"`)
  }
}
