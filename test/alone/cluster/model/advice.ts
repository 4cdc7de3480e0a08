// An operator that does what the messages say, until `apply` has nothing left to do.

import assert from 'node:assert/strict'
import type { Random } from '../../../sim/world/random.ts'
import { fatalZone } from './machine.ts'
import type { Command, Site } from './site.ts'

export async function finish(site: Site, first: Command, random: Random): Promise<void> {
  let command = first
  for (let tries = 0; tries < 20; tries++) {
    const { end, message, steps } = await site.run(command)
    if (end !== 'done') {
      command = followAdvice(site, { command, message }, random)
      continue
    }
    // An interrupted refresh is finished first. Only the next run takes what production has copied meanwhile.
    if (command.backup === 'production' && site.world.isBehindProduction && !command.again && steps.length > 0) continue
    const { restart: _, rotate: _rotate, ...repeat } = command
    const again = await site.run(repeat)
    assert(again.end === 'done' && again.steps.length === 0, 'a repeated command has work left')
    if (!command.verb) return checkResult(site)
    command = {}
  }
  assert.fail('the advice leads nowhere')
}

function checkResult(site: Site): void {
  const { machines } = site.draft.read()
  const { leader } = site.world
  assert.equal(leader?.data?.members.length, machines.length, 'the members differ from the file')
  const shared = ({ peer, app, tokens } = leader.secrets) => [
    peer,
    app,
    tokens.map(({ token, role }) => token + role).sort(),
  ]
  for (const { id, settings, package: deb, files } of machines) {
    const { process, secrets, leader: followed, isEnabled } = site.machine(id)
    assert.deepEqual(
      [
        followed === leader,
        isEnabled,
        process?.settings,
        process?.deb,
        process?.secrets.files.TLS_KEY,
        process?.secrets.peer.length,
      ],
      [true, true, settings, deb, files.TLS_KEY?.content, files.TLS_KEY ? 0 : 1],
      'a node differs from the file',
    )
    assert.deepEqual(shared(secrets), shared(), 'the secrets of the nodes differ')
  }
}

/** Machines that were gone must not return with a majority of their old cluster. */
function mayReturn(site: Site, id: string): boolean {
  const { isGone, data } = site.machine(id)
  const present = site.world.machines.filter((each) => !each.isGone && each.isIn(data))
  return !isGone || (data !== null && present.length + 1 <= data.members.length / 2)
}

/** Returns the next command. */
function followAdvice(
  site: Site,
  { command, message }: { command: Command; message: string },
  random: Random,
): Command {
  const { draft, world } = site
  const says = (text: string) => message.includes(text)
  const all = (pattern: RegExp) => [...message.matchAll(pattern)].map(([, found = '']) => found)
  const names = all(/\b(n\d+)\b/g)
  const gone = command.gone ?? []
  const [from] = all(/recover --from (\S+)/g)
  if (says('Cannot give up the cluster')) return {}
  if (says('Cannot tell whether this restore'))
    return random.chance(0.5) ? { verb: 'recover', gone } : { ...command, again: String(all(/--again (\w+)/g)[0]) }
  if (says('This restore has already run')) return { ...command, until: String(all(/--until (\d+)/g)[0]) }
  if (says('Cannot look at')) {
    const [id = ''] = names
    if (mayReturn(site, id) && random.chance(0.5)) {
      site.machine(id).isGone = false
      site.machine(id).reboot()
    } else if (!command.verb) site.replace(id)
    else {
      site.giveUp(id)
      return { ...command, gone: [...gone, id] }
    }
  } else if (says('Mount the disk')) site.machine(String(names[0])).reboot()
  else if (says('systemctl stop'))
    for (const host of all(/ssh (\S+) sudo systemctl stop/g)) world.at(host).application = null
  else if (says('systemctl restart')) for (const host of all(/ssh (\S+) sudo/g)) world.at(host).restartApplication()
  else if (says('did not start') && draft.settings.ZONE === fatalZone) draft.settings.ZONE = 'fixed'
  else if (says('Keep the TLS settings')) draft.certificates = 1
  else if (says('Name a later `package`')) draft.release++
  else if (says('Add these to the file')) {
    for (const zone of all(/ZONE: "(.*)"/g)) draft.settings.ZONE = zone
  } else if (/no secret to rotate|Cannot rotate|apply` first/.test(message)) return {}
  else if (says('give them the same') && names.some((id) => !site.machine(id).isEnabled || !site.machine(id).data)) {
    for (const id of names) site.machine(id).secrets = site.machine(String(names[0])).secrets
  } else if (says('is held by')) {
    if (!says('--release') && random.chance(0.5)) return { verb: 'recover', gone }
    if (!says('--release') || random.chance(0.5)) return JSON.parse(String(all(/held by `(.*?)`/g)[0]))
    for (const machine of world.machines.filter(({ hold }) => hold)) {
      machine.hold = null
      machine.start()
    }
  } else if (says('is not gone')) return { ...command, gone: gone.filter((id) => id !== names[0]) }
  else if (says('Every machine is gone') || (says('No machine has the readable') && !from && !world.copies[0])) {
    for (const { id } of draft.machines) if (!site.machine(id).isOn) site.giveUp(id)
    for (const { id } of draft.wanted) site.replace(id)
    return {}
  } else if (says('The cluster also has')) {
    for (const id of names) site.giveUp(id)
    return { ...command, gone: [...new Set(names)] }
  } else if (says('`removed`')) for (const id of names) draft.entry(id).isRemoved = false
  else if (says('removes every member')) for (const entry of draft.machines) entry.isRemoved = false
  else if (from) return { verb: 'recover', from, gone }
  else if (says('cluster recover`')) return { verb: 'recover', gone }
  else if (says('No machine has data')) {
    if (world.copies.length === 0 || random.chance(0.3)) return { new: true, beginEmpty: says('--begin-empty') }
    return { verb: 'restore', backup: String(world.copies.length - 1) }
  } else if (/cluster restore(\s|$)/.test(message) && world.copies.length > 0)
    return { verb: 'restore', backup: '0', gone }
  else if (/No machine (can|has a backup)|readable data/.test(message)) return {}
  else if (says('The application does not answer'))
    for (const machine of world.machines.filter((each) => each.isApplicationDeployed)) machine.restartApplication()
  else if (says('Check the network')) for (const { id } of draft.wanted) site.machine(id).stop()
  else assert(says('run the same command again'), 'a refusal has no advice that fits')
  return command
}
