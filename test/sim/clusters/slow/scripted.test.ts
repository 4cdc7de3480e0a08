// Faults that the generated histories found, each as a short script.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { World } from '../../world/world.ts'
import { nameAll } from '../beginnings.ts'
import { votersOf } from '../history.ts'
import { Machine } from '../machine.ts'
import { Operator } from '../operator.ts'
import { Rivalry, rivalryBoundMs } from '../rivalry.ts'
import { type Cluster, Truth } from '../truth.ts'
import { Wires } from '../wires.ts'

/** Runs a script in a macrotask, because the world runs the microtasks itself. */
function inMacrotask(run: () => void): Promise<void> {
  return new Promise((resolve, reject) => {
    setImmediate(() => {
      try {
        run()
        resolve()
      } catch (error) {
        reject(error)
      }
    })
  })
}

class Site {
  readonly world = new World(1, null)
  readonly wires = new Wires(this.world, this.world.random('wires'))
  readonly truth = new Truth(this.world)

  create(numbers: readonly number[]): readonly Machine[] {
    const around = { world: this.world, wires: this.wires, truth: this.truth, hasApplications: false }
    const machines = numbers.map((number) => new Machine(around, number, `n${number}`))
    for (const machine of machines) machine.means = machines
    return machines
  }

  /** Starts the machines again with the present addresses in MEMBERS. */
  restart(machines: readonly Machine[]): void {
    for (const machine of machines) {
      machine.configure()
      machine.crash()
    }
    for (const machine of machines) machine.start()
  }

  runUntil(what: string, isTrue: () => boolean): void {
    this.world.run(this.world.nowMs + 30_000, isTrue)
    assert.ok(isTrue(), what)
  }
}

const leads = ({ node }: Machine) => node?.holdsQuorum() ?? false

test('machines that all get other addresses find a leader again', () =>
  inMacrotask(() => {
    const site = new Site()
    const machines = site.create([1, 2, 3])
    site.restart(machines)
    site.runUntil('the cluster is founded', () => machines.some(leads))
    for (const machine of machines) machine.address = `moved-${machine.address}`
    site.restart(machines)
    assert.ok(!machines.some(leads))
    site.runUntil('the moved machines have a leader', () => machines.some(leads))
  }))

// Seed 600592915, a false alarm: the simulated operator had left one name out of the founder's MEMBERS.
test('empty nodes found no cluster until their MEMBERS name the same nodes', () =>
  inMacrotask(() => {
    const site = new Site()
    const machines = site.create([1, 2, 3, 4])
    const founder = machines[0] as Machine
    founder.means = machines.slice(0, 3)
    site.restart(machines)
    site.world.run(30_000, () => false)
    assert.equal(site.truth.clusters.length, 0)
    nameAll(founder, machines)
    site.restart([founder])
    site.runUntil('the cluster is founded', () => machines.some(leads))
    assert.equal(site.truth.clusters.length, 1)
  }))

test('of two clusters that come to see each other, the larger one continues', () =>
  inMacrotask(() => {
    const site = new Site()
    const large = site.create([1, 2, 3])
    const small = site.create([4])
    site.restart([...large, ...small])
    site.runUntil('both are founded', () => large.some(leads) && small.some(leads))
    const all = [...large, ...small]
    for (const machine of all) machine.means = all
    site.restart(all)
    site.runUntil('only the larger one has a leader', () => large.some(leads) && !small.some(leads))
    site.world.run(site.world.nowMs + 10_000, () => small.some(leads))
    assert.deepEqual([large.some(leads), small.some(leads)], [true, false])
  }))

test('the old members wait after an undo, and continue only when the restored machine has its old files again', () =>
  inMacrotask(() => {
    const site = new Site()
    const { world, wires, truth } = site
    const machines = site.create([1, 2, 3])
    const [first, ...others] = machines as [Machine, Machine, Machine]
    const pass = (ms: number) => world.run(world.nowMs + ms, () => false)
    const goBack = (how: 'recover' | 'undo') => {
      for (const machine of machines) machine.crash()
      pass(2000)
      void new Operator(world, wires, truth)[how](first)
      pass(2000)
      first.start()
      site.runUntil('the recovered node leads', () => leads(first))
      for (const machine of others) machine.start()
      pass(10_000)
      assert.deepEqual(machines.map(leads), [true, false, false])
    }
    site.restart(machines)
    site.runUntil('the cluster is founded', () => machines.some(leads))
    pass(2000)
    const { directory, cluster } = first
    goBack('recover')
    goBack('undo')
    assert.equal(truth.clusters.length, 3)
    // `reset --undo` of release 0.12 does this.
    first.crash()
    first.use(directory, cluster)
    pass(10_000)
    assert.ok(!machines.some(leads), 'silence does not end the wait')
    first.start()
    site.runUntil('no member waits', () => machines.every(({ node }) => node?.leader() && !node.status().otherCluster))
    assert.equal(world.violation, null)
  }))

// Seed 581200352, a false alarm of the checker: two clusters of one machine swapped their addresses. The log of each
// still had its own old address, and the checker took that for the address of another node.
test('two lone machines that swap their addresses are rivals only when MEMBERS names the other', () =>
  inMacrotask(() => {
    const site = new Site()
    const [one, other] = [...site.create([1]), ...site.create([2])] as [Machine, Machine]
    const both = [one, other]
    site.restart(both)
    site.runUntil('both are founded', () => both.every(leads))
    const { address } = one
    one.address = other.address
    other.address = address
    site.restart(both)
    site.runUntil('both have a leader again', () => both.every(leads))
    for (const cluster of site.truth.clusters) cluster.acceptedMs = Number.POSITIVE_INFINITY
    new Rivalry(site.world, site.wires, site.truth, both).start()
    site.world.run(site.world.nowMs + 2 * rivalryBoundMs, () => false)
    assert.deepEqual([site.world.violation, both.map(leads)], [null, [true, true]])
    // Seed 464703297: the same, but MEMBERS also names a third machine.
    for (const machine of both) machine.means = [machine, ...site.create([3])]
    site.restart(both)
    site.world.run(site.world.nowMs + 3 * rivalryBoundMs, () => false)
    assert.deepEqual([site.world.violation, both.map(leads)], [null, [true, true]])
    for (const machine of both) machine.means = both
    site.restart(both)
    site.world.run(site.world.nowMs + 2 * rivalryBoundMs, () => false)
    assert.deepEqual([site.world.violation, both.filter(leads).length], [null, 1])
  }))

// Seed 793820428: the checker did not know that the disk of the learner's leader had gone back.
test('the old image of a sole voter forks the history of its original, within the stated limit', () =>
  inMacrotask(() => {
    const site = new Site()
    const [founder, learner] = site.create([1, 2]) as [Machine, Machine]
    founder.means = [founder]
    site.restart([founder])
    site.runUntil('the cluster is founded', () => leads(founder))
    const [image, original] = [founder.disk.image(), founder.cluster]
    site.restart([learner])
    site.runUntil('the learner has joined', () => learner.node !== null)
    founder.setBack(image, true)
    founder.use(founder.directory, site.truth.begin('an old image', undefined, original))
    founder.start()
    site.runUntil('the original knows of the fork', () => original?.disks.isForked === true)
    assert.deepEqual([site.world.violation, original?.disks.limit], [null, 'sole voter'])
  }))

// Seed 591200095, a false alarm of the checker: only one of two machines had the entries that added two more voters.
// Seed 816468339, another one: the machine with those entries had restarted, so it had the lower commit index.
test('the checker counts a majority among the voters that the newest log lists', () => {
  const ends = new Map<string, { term: number; index: number }>()
  const cluster = { disks: { branches: { lastEntry: (name: string) => ends.get(name) } } } as unknown as Cluster
  const machine = (nodeId: string, lastIndex: number, voters: number, { commitIndex = 1, term = 1 } = {}) => {
    const members = Array.from({ length: voters }, (_, at) => ({ id: `n${at + 1}`, role: 'voter' }))
    const status = () => ({ commitIndex, lastIndex, configuration: { members } })
    ends.set(nodeId, { term, index: lastIndex })
    return { cluster, name: nodeId, nodeId, node: { status } } as unknown as Machine
  }
  assert.equal(votersOf(cluster, [machine('n1', 2, 3), machine('n2', 4, 5)]), 0)
  assert.equal(votersOf(cluster, [machine('n1', 2, 5), machine('n2', 4, 3)]), 3)
  assert.equal(votersOf(cluster, [machine('n1', 2, 3, { commitIndex: 2 }), machine('n2', 4, 5)]), 0)
  assert.equal(votersOf(cluster, [machine('n1', 2, 3, { term: 2 }), machine('n2', 4, 5)]), 3)
})

// Seed 824164079: the four machines asked each other as fast as the network allowed.
test('two founders that block each other wait calmly, and one founds the cluster when the other is stopped', () =>
  inMacrotask(() => {
    const site = new Site()
    const [founder, second, third] = site.create([1, 2, 3]) as [Machine, Machine, Machine]
    const twin = new Machine({ ...site, hasApplications: false }, 4, founder.nodeId)
    twin.means = [twin, second, third]
    const { wires } = site
    const introduce = wires.introduce.bind(wires)
    let questions = 0
    wires.introduce = (place, address, introduction) => {
      questions++
      const late = place.machine === founder.name ? third : place.machine === twin.name ? second : null
      const isLost = site.world.nowMs < 1000 && address === late?.address
      return isLost ? Promise.reject(new Error('no answer')) : introduce(place, address, introduction)
    }
    site.restart([founder, second, third, twin])
    site.world.run(5000, () => false)
    questions = 0
    site.world.run(6000, () => false)
    assert.equal(site.truth.clusters.length, 0)
    assert.ok(questions <= 150, `${questions} questions in a second`)
    twin.crash()
    site.runUntil('the cluster is founded', () => [founder, second, third].some(leads))
  }))
