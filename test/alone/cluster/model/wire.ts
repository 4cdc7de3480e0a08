// What src/cli/cluster/remote.ts does with secrets, with the real filter. It records all that sudo could log.

import * as crypto from 'node:crypto'
import { HiddenSecrets, reportFilter } from '../../../../src/cli/cluster/hidden-secrets.ts'
import type { Sighting, Sightings } from '../../../../src/cli/cluster/observe/report.ts'
import type { PlanStep } from '../../../../src/cli/cluster/plan/plan.ts'

const filter = new Function('require', 'console', reportFilter)

export class Wire {
  /** The traffic of the last command. */
  log = ''
  /** The machines whose part of that traffic has a secret. */
  exposed = new Set<string>()

  open(known: unknown, look: () => Sightings) {
    const secrets = new HiddenSecrets()
    secrets.learn(known)
    this.log = ''
    this.exposed = new Set()
    const record = (id: string, text: string) => {
      this.log += text
      if (text.includes('hush')) this.exposed.add(id)
    }
    const ask = (id: string, sighting: Sighting | undefined, wanted: readonly string[]): Sighting => {
      if (!sighting || !('report' in sighting)) return sighting as Sighting
      const input = `${secrets.filterOptions(wanted)}\n${JSON.stringify(sighting.report)}`
      let output = ''
      filter(() => ({ ...crypto, readFileSync: () => input }), { log: (text: string) => (output = text) })
      record(id, output)
      return { report: secrets.read(id, JSON.parse(output)) }
    }
    return {
      observe: (): Sightings => {
        secrets.forgetHolders()
        return new Map([...look()].map(([id, sighting]) => [id, ask(id, sighting, [])]))
      },
      sourcesOf: (value: unknown, receivers: readonly string[]) => [...secrets.missingIn(value, receivers).keys()],
      fetch: (value: unknown, receivers: readonly string[]) => {
        for (const [id, digests] of secrets.missingIn(value, receivers)) ask(id, look().get(id), digests)
      },
      send: (step: PlanStep): PlanStep => {
        secrets.learn(step.action)
        const action = secrets.reveal(step.action)
        record(step.on, JSON.stringify(action))
        return { ...step, action }
      },
    }
  }
}
