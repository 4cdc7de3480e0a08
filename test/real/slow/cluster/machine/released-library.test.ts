// A service moves from the previous release of the library to this one.

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { it } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { build } from 'esbuild'
import {
  commitOfRelease,
  extract,
  previousRelease,
  whyNoPreviousRelease,
} from '../../../../../scripts/harness/previous-release.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { ignoreSidecarError, Link, patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { soakTest } from '../../../../tools/variants.ts'

const wallets = {
  state: () => ({ cents: new Map(Object.entries({ ada: 0, bob: 0 })), code: 0 }),
  commands: {
    transfer({ cents }, to: string, { version, setTimer, addJob }) {
      cents.set('ada', cents.get('ada') - 1)
      setTimer('draw', 5, this.draw)
      addJob('receipts', to)
      if (!cents.has(to)) throw new Error(`failed in ${version}`)
      cents.set(to, cents.get(to) + 1)
      return 'paid'
    },
    draw(state, _, { random }) {
      state.code = random()
    },
  },
}
const atomic = defineMachine({ ...wallets, version: 2 })
/** The last release in which a machine without the option is not atomic. */
const plainRelease = '0.12.0'
const centsOf = ({ cents }) => Object.fromEntries(cents)
const bothSteps = /Set `version: \d`.* or `atomic: false`/

/** A build of the whole release would take longer than the tests. */
async function loadReleasedLibrary(release = previousRelease): Promise<typeof defineMachine> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-released-machine-'))
  try {
    await extract(commitOfRelease(release), directory, ['src', 'package.json'])
    const [entry, outfile] = [join(directory, 'src/js/machine/machine.ts'), join(directory, 'machine.cjs')]
    await build({ entryPoints: [entry], outfile, bundle: true, platform: 'node', logLevel: 'error' })
    return createRequire(outfile)(outfile).defineMachine
  } finally {
    await rm(directory, { recursive: true })
  }
}

/** Makes transfers until the returned function is called. Every second one throws halfway. */
function startLoad(instance, outcomes: string[]): () => Promise<void> {
  let isOver = false
  const load = (async () => {
    for (let count = 0; !isOver; count++) {
      const call = instance.transfer(count % 2 === 0 ? 'bob' : 'typo', patiently)
      outcomes.push(await call.catch((error) => (error.cause ?? error).message))
      await pause(10)
    }
  })()
  return () => {
    isOver = true
    return load
  }
}

/** The nodes do not compare the digests of different versions. These two versions have the same state. */
function digestsOf(stage: Stage) {
  return until('digests of all instances', async () => {
    const answer = await stage.client().compareInstances({ timeoutMs: 60_000 }).catch(ignoreSidecarError)
    const digests = new Set(answer?.instances.map(({ digest }) => digest))
    return answer !== null && !digests.has(null) && digests
  })
}

/** Makes a transfer that throws halfway. Returns the cents that it has taken from ada. */
async function lostByTypo(instance): Promise<number> {
  const { ada } = await instance.read(centsOf, patiently)
  await assert.rejects(instance.transfer('typo', patiently), { code: 'command-failed' })
  return ada - (await instance.read(centsOf, patiently)).ada
}

function awaitReady(stage: Stage, id: string) {
  return until(`${id} to be ready`, async () => (await stage.client(id).ready()).ready)
}

async function assertHalted(stage: Stage, id: string): Promise<void> {
  await stage.reported(bothSteps)
  await stage.shows(id, 'both steps', ({ problems }) => problems.some(({ what }) => bothSteps.test(what)))
  assert.equal((await stage.client(id).ready()).ready, false)
}

const skip = whyNoPreviousRelease()

it('the previous library has the same digests under load, and each reads the snapshots of the other', {
  skip,
}, async (t) => {
  const defineReleased = await loadReleasedLibrary()
  const machines = [defineReleased({ ...wallets, atomic: true }), defineMachine(wallets)]
  const stage = await Stage.start(2)
  t.after(() => stage.close())
  for (const [first, second] of [machines, machines.toReversed()]) {
    await stage.deploy('n1', first)
    const instance = await stage.deploy('n2', second)
    await instance.transfer('bob', patiently)
    const stopLoad = startLoad(instance, [])
    try {
      await stage.agrees()
      for (const id of stage.ids) await stage.client(id).snapshot(patiently)
    } finally {
      await stopLoad()
    }
  }
})

soakTest(
  'instances of the previous library are replaced by atomic ones, one by one under load',
  { skip },
  async (t) => {
    const defineReleased = await loadReleasedLibrary(plainRelease)
    const stage = await Stage.start(3)
    const loads = new Map<string, () => Promise<void>>()
    const stopLoads = () => Promise.all([...loads.values()].map((stop) => stop()))
    t.after(() => Promise.all([stopLoads(), stage.close()]))
    const outcomes: string[] = []
    const countOf = (outcome: string) => outcomes.filter((each) => each === outcome).length
    const awaitMore = (outcome: string, least = countOf(outcome) + 20) =>
      until(outcome, () => countOf(outcome) >= least)

    for (const id of stage.ids) loads.set(id, startLoad(await stage.deploy(id, defineReleased(wallets)), outcomes))
    const instances = []
    for (const id of stage.ids) {
      await awaitMore('failed in 1')
      // The first new instance replays the whole log. The others begin with a snapshot of the old library.
      if (id !== 'n1') await stage.client(id).snapshot()
      await loads.get(id)?.()
      const instance = await stage.deploy(id, atomic)
      instances.push(instance)
      loads.set(id, startLoad(instance, outcomes))
      assert.equal((await digestsOf(stage)).size, 1)
    }
    await awaitMore('failed in 2')
    await stopLoads()

    assert.deepEqual(new Set(outcomes), new Set(['paid', 'failed in 1', 'failed in 2']))
    const expected = { ada: -countOf('paid') - countOf('failed in 1'), bob: countOf('paid') }
    for (const instance of instances) assert.deepEqual(await instance.read(centsOf, patiently), expected)
    assert.deepEqual(await stage.jobs('receipts', expected.bob), Array(expected.bob).fill('bob'))
    await stage.agrees()
    for (const id of stage.ids) assert.deepEqual((await stage.client(id).status(patiently)).machine?.findings, [])
  },
)

it('a machine that is not atomic stays so, and is not ready until it has `atomic: false`', { skip }, async (t) => {
  const released = (await loadReleasedLibrary(plainRelease))(wallets)
  const stage = await Stage.start(2)
  t.after(() => stage.close())
  await stage.deploy('n1', released)
  const old = await stage.deploy('n2', released)
  await old.transfer('bob', patiently)
  assert.equal(await lostByTypo(old), 1)

  for (const hasSnapshot of [false, true]) {
    if (hasSnapshot) await stage.client().snapshot(patiently)
    const unchanged = await stage.deploy('n1', defineMachine(wallets))
    await assertHalted(stage, 'n1')
    assert.equal(await lostByTypo(unchanged), 1)
    await stage.agrees()
    await awaitReady(stage, 'n2')
  }

  for (const id of stage.ids) {
    const instance = await stage.deploy(id, defineMachine({ ...wallets, atomic: false }))
    assert.equal(await lostByTypo(instance), 1)
    await awaitReady(stage, id)
    await stage.agrees()
    if (id === 'n2') assert.deepEqual(await instance.read(centsOf, patiently), { ada: -6, bob: 1 })
  }
})

soakTest('an instance is no longer ready when the earlier library begins its version first', { skip }, async (t) => {
  const defineReleased = await loadReleasedLibrary(plainRelease)
  const stage = await Stage.start(2)
  t.after(() => stage.close())
  for (const id of stage.ids) await (await stage.deploy(id, defineReleased(wallets))).transfer('bob', patiently)
  const instance = await stage.deploy('n1', atomic, { fetch: new Link(/"upgrade"/).fetch })
  await instance.read(centsOf, patiently)
  await awaitReady(stage, 'n1')
  await stage.deploy('n2', defineReleased({ ...wallets, version: 2 }))
  await assertHalted(stage, 'n1')
  assert.equal(await lostByTypo(instance), 1)
})

soakTest('a backup from before the atomic commands keeps its state, and is upgraded again', { skip }, async (t) => {
  const defineReleased = await loadReleasedLibrary(plainRelease)
  const stage = await Stage.start()
  t.after(() => stage.close())
  const [sidecar, file] = [stage.processes.get('n1'), join(stage.processes.directory, 'backup')]
  assert.equal(await lostByTypo(await stage.deploy('n1', defineReleased(wallets))), 1)
  assert.equal((await command(sidecar, 'snapshot', file)).exitCode, 0)
  const instance = await stage.deploy('n1', atomic)
  const awaitUpgrade = () => until('version 2', () => instance.read((_, { version }) => version === 2, patiently))
  await awaitUpgrade()
  await instance.transfer('bob', patiently)

  await stage.processes.kill('n1')
  await rm(sidecar.dataDir, { recursive: true })
  assert.equal((await command(sidecar, 'restore', file)).exitCode, 0)
  stage.processes.start('n1')
  await stage.processes.serve()
  await awaitUpgrade()
  assert.equal(await lostByTypo(instance), 0)
  assert.deepEqual(await instance.read(centsOf, patiently), { ada: -1, bob: 0 })
})
