// The beginning of most directed tests, and what they assert.

import assert from 'node:assert/strict'
import { type Command, type Disturbance, kindOf, Site } from './site.ts'

/** A cluster that n1 leads, with running applications, backups, and one write after those. */
export async function founded(count = 3): Promise<Site> {
  const site = new Site()
  site.add(count)
  await succeeds(site, { new: true })
  for (const machine of site.world.machines) machine.restartApplication()
  await succeeds(site)
  site.world.write()
  return site
}

/** `changes` are the steps without waits and backups. */
export async function succeeds(site: Site, command: Command = {}) {
  const { end, output, steps } = await site.run(command)
  assert.equal(end, 'done', output)
  return { output, steps, changes: steps.filter((step) => !/wait|back-up/.test(step)).join(', ') }
}

export async function refuses(site: Site, reason: RegExp, command: Command = {}): Promise<void> {
  const { end, message, steps } = await site.run(command)
  assert.match(message, reason)
  assert.deepEqual([end, steps], ['refused', []])
}

/** Interrupts a command at a step such as `n2 restart`. */
export function failingAt(name: string): Disturbance {
  return { skips: (step) => `${step.on} ${kindOf(step)}`.includes(name) }
}
