// One random history: edits, faults and interrupted commands, after which the operator finishes the work.

import { maxFounders } from '../../../../src/server/config/members.ts'
import { Random } from '../../../sim/world/random.ts'
import { finish } from './advice.ts'
import { fatalZone, type Machine } from './machine.ts'
import { type Command, type Disturbance, type Mistake, Site } from './site.ts'

/** Rejects with the broken invariant in the first line, and then all that has happened. */
export async function runHistory(seed: number, mistake: Mistake = {}): Promise<Site> {
  const random = new Random(seed, 'cluster')
  const ofFlags = new Random(seed, 'flags')
  const site = new Site()
  site.mistake = mistake
  site.add(random.pick([1, 2, 3, 3, 3, 3, 5]))
  try {
    site.world.produce()
    await site.run({ new: true }, disturbance(site, random))
    await finish(site, { new: true }, random)
    if (random.chance(0.2)) site.disown()
    for (let round = 0; round < 5; round++) {
      for (let count = random.below(3); count > 0; count--) edit(site, random)
      const drawn = drawCommand(site, random)
      const command = drawn.verb === 'restore' ? { ...drawFlags(ofFlags), ...drawn } : drawn
      for (let tries = random.below(3); tries > 0; tries--) {
        await site.run(
          { ...command, ...(random.chance(0.1) && random.pick([{ dryRun: true }, { declines: true }])) },
          disturbance(site, random),
        )
        if (command.verb && random.chance(0.4)) rebootAll(site, random)
        if (random.chance(0.6)) fault(site, random)
        if (command.verb && random.chance(0.5)) copiesArrive(site, random)
      }
      if (round === 4 || random.chance(0.7)) await finish(site, command, random)
      if (command.verb !== 'restore') continue
      for (let repeats = random.below(3); repeats > 0; repeats--) {
        copiesArrive(site, random)
        if (random.chance(0.3)) fault(site, random)
        const { listenerAt: _, paused: _paused, ...plain } = command
        const repeat = ofFlags.pick([command, command, plain, { ...plain, ...drawFlags(ofFlags) }])
        await finish(site, { ...repeat, ...(random.chance(0.3) && { again: site.world.cluster }) }, random)
      }
    }
    return site
  } catch (cause) {
    throw new Error(`${(cause as Error).message}\nHistory ${seed}:\n${site.diary.join('\n')}`, { cause })
  }
}

function edit(site: Site, random: Random): void {
  const { draft } = site
  const entry = random.pick(draft.machines)
  const set = (changes: Partial<typeof draft>) => () => Object.assign(draft, changes)
  const [name, change] = random.pick(
    Object.entries({
      setting: set({ settings: { ...draft.settings, ZONE: random.pick(['a', 'b', fatalZone]) } }),
      default: () => delete draft.settings.ZONE,
      package: set({ release: draft.release + random.pick([1, 1, -1]) }),
      tokens: set({ tokens: random.pick([{}, { metrics: 'read' }, { metrics: 'operator' }] as const) }),
      certificates: set({ certificates: random.below(3) }),
      backups: set({ afterBackup: random.pick([null, '#!a']), backupLog: random.pick([null, 'never'] as const) }),
      add: () => site.add(Math.min(1 + random.below(2), maxFounders - draft.machines.length)),
      remove: () => Object.assign(entry, draft.wanted.length > 1 && { isRemoved: true }),
      return: () => Object.assign(draft.machines.find(({ isRemoved }) => isRemoved) ?? entry, { isRemoved: false }),
      replace: () => site.replace(entry.id),
    }),
  )
  change()
  site.diary.push(`# edit: ${name} ${JSON.stringify(draft)}`)
}

function drawCommand(site: Site, random: Random): Command {
  const { acknowledged, copies } = site.world
  const { id } = random.pick(site.draft.wanted)
  const name = random.pick(['application', 'application', 'APP_SECRET', 'APP_SECRET', 'metrics', 'secret'])
  if (random.chance(0.65))
    return random.pick([
      {},
      {},
      { new: true },
      { restart: true },
      { rotate: 'secret' },
      { rotate: name },
      { retire: name },
    ])
  return random.pick<Command>([
    { verb: 'restore', paused: random.chance(0.5) },
    { verb: 'restore', until: String(random.pick([1, ...acknowledged])) },
    { verb: 'restore', backup: String(random.below(copies.length)), listenerAt: random.below(2) },
    { verb: 'restore', backup: 'copies' },
    { verb: 'restore', backup: 'copies', until: String(random.pick([1, ...acknowledged])) },
    { verb: 'restore', backup: 'production' },
    { verb: 'recover', without: random.pick([[], [1]]) },
    { verb: 'recover', from: random.pick([id, ...site.machine(id).old.map((old) => `${id}/${old.name}`)]) },
  ])
}

function drawFlags(random: Random): Command {
  return {
    ...(random.chance(0.4) && { listenerAt: random.below(3) }),
    ...(random.chance(0.3) && { paused: random.chance(0.3) }),
  }
}

/** A late copy of an earlier cluster may come with that of the present one. */
function copiesArrive({ world, diary }: Site, random: Random): void {
  diary.push('# copies arrive')
  world.write()
  if (world.leader && random.chance(0.3)) world.copies.push(...world.leader.old.slice(-1))
  world.copy()
  if (random.chance(0.5)) world.produce()
}

function fault(site: Site, random: Random): void {
  const { world } = site
  const present = site.draft.machines.map(({ id }) => site.machine(id)).filter(({ isGone }) => !isGone)
  const faults: Record<string, (machine: Machine) => void> = {
    reboot: (machine) => machine.reboot(),
    crash: (machine) => machine.stop(),
    'switch off': (machine) => machine.switchOff(),
    'lose disk': (machine) => machine.loseDisk(),
    unmount: (machine) => machine.reboot({ isMounted: false }),
  }
  const name = random.pick(['reboot', ...Object.keys(faults)])
  for (const machine of random.shuffled(present).slice(0, random.pick([1, 1, 2, 9]))) {
    site.diary.push(`# ${name}: ${machine.host}`)
    faults[name]?.(machine)
    world.write()
  }
  if (random.chance(0.5)) world.settle()
}

function rebootAll({ world, diary }: Site, random: Random): void {
  for (const machine of random.shuffled(world.machines.filter(({ isOn }) => isOn))) {
    diary.push(`# reboot: ${machine.host}`)
    machine.reboot()
    world.write()
  }
}

function disturbance({ world }: Site, random: Random): Disturbance {
  const rate = random.pick([0, 0.05, 0.15])
  let isInterrupted = false
  return {
    betweenStages() {
      isInterrupted ||= random.chance(rate / 2)
      if (random.chance(0.2)) world.laggard = random.pick(world.machines)
      if (random.chance(0.3)) random.pick(world.machines).restartApplication()
      if (random.chance(0.2)) world.settle()
      world.write()
    },
    skips: () => isInterrupted || random.chance(rate / 3),
    kills(machine) {
      if (!random.chance(rate / 2)) return false
      if (random.chance(0.5)) machine.reboot()
      return true
    },
  }
}
