// npm run test:containers [-- --node PATH --arm64-node PATH --keep PART ...]: follows docs/operate/containers.md on
// Docker and Kubernetes, and runs nodes on an emulated arm64. It pulls no image. See test/README.md.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { licensedNode } from '../../tools/licensed-node.ts'
import { checkArm64 } from './arm64.ts'
import { checkBuilds, checkCompose } from './compose.ts'
import { Box, ownCgroups } from './engines/box.ts'
import { startDocker } from './engines/docker.ts'
import { fetchEngines, testFolder } from './engines/tools.ts'
import { ContainerOperator, stage } from './operator.ts'
import { checkPods } from './pods.ts'

process.env.PATH += ':/usr/sbin:/sbin'

const { values, positionals } = parseArgs({
  options: {
    node: { type: 'string' },
    'arm64-node': { type: 'string' },
    keep: { type: 'boolean' },
  },
  allowPositionals: true,
})
const parts: Readonly<Record<string, (operator: ContainerOperator) => Promise<void>>> = {
  compose: checkCompose,
  builds: checkBuilds,
  arm64: (operator) => checkArm64(operator, values['arm64-node'] && resolve(values['arm64-node'])),
  kubernetes: (operator) => checkPods(operator, newBox),
}
const chosen = positionals.length > 0 ? positionals : Object.keys(parts)

const obstacle = findObstacle()
if (obstacle !== null) {
  console.error(`Cannot run the test: ${obstacle}.`)
  process.exit(1)
}

const engines = await fetchEngines()
const directory = await mkdtemp(join(testFolder, 'run-'))
const env = { ...engines, DOCKER_HOST: `unix://${directory}/docker.sock`, KUBECONFIG: `${directory}/kubeconfig` }
const boxes: Box[] = []
const interrupted = Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')])
try {
  await Promise.race([runParts(), interrupted.then(() => assert.fail('The test was interrupted.'))])
} catch (error) {
  console.error(error)
  process.exitCode = 1
  if (values.keep) {
    console.log(`Look around with \`${boxes[0]?.enter} bash\`, and then interrupt process ${process.pid}.`)
    await interrupted
  }
} finally {
  await Promise.all(boxes.map((box) => box.close()))
  await rm(directory, { recursive: true })
}
process.exit()

async function runParts(): Promise<void> {
  const operator = new ContainerOperator(await newBox('operator'))
  await operator.clone()
  if (chosen.some((part) => part !== 'arm64'))
    await stage('Docker starts', async () => startDocker(operator.box, values.node ?? (await licensedNode(directory))))
  for (const [name, check] of Object.entries(parts)) if (chosen.includes(name)) await check(operator)
  if (positionals.length === 0) assert.deepEqual(operator.unused, [], 'the test runs every command of the page')
}

async function newBox(name: string): Promise<Box> {
  const box = new Box(join(directory, name), env)
  boxes.push(box)
  await box.start()
  return box
}

function findObstacle(): string | null {
  const unknown = chosen.find((part) => !Object.hasOwn(parts, part))
  if (unknown !== undefined) return `it has no part "${unknown}". Choose from ${Object.keys(parts).join(', ')}`
  const isDebian = process.platform === 'linux' && readFileSync('/etc/os-release', 'utf8').includes('bookworm')
  if (!isDebian || process.arch !== 'x64') return 'its engines are the packages for Debian 12 on amd64. Run it there'
  if (process.getuid?.() !== 0) return 'the engines need root. Run it with sudo'
  if (!ownCgroups().some(({ name }) => name === 'memory'))
    return 'it isolates the engines with cgroups v1. Boot with systemd.unified_cgroup_hierarchy=0'
  const missing = ['micromamba', 'ip', 'openssl', 'curl', 'git'].filter(
    (tool) => spawnSync('which', [tool]).status !== 0,
  )
  return missing.length === 0 ? null : `it needs ${missing.join(', ')} on the PATH`
}
