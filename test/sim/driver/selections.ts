// The kinds of seed that the command lines can select, and that planted bugs can need.

import { hasOldData } from '../floor/old-data.ts'
import { losesFiles } from '../lost-files/cleaner.ts'
import { drawProfile, fleetSeedStep, sessionSeedStep, workflowSeedStep } from '../profile.ts'
import { type AnyFaultKind, kindOfSeed, statusSeedStep } from '../seed.ts'
import { drawPlan, hasPart, type Part } from '../whole/plan.ts'

type Test = (seed: number, without: readonly AnyFaultKind[]) => boolean

const isFull: Test = (seed, without) => kindOfSeed(seed, without) === 'full'

/** Each option selects the seeds that pass its test. */
export const selections = {
  'whole-stack': {
    what: 'with the real API, delivery, client, hooks and defineMachine',
    test: (seed, without) => kindOfSeed(seed, without) === 'whole-stack',
  },
  'worst-day': {
    what: 'that recover, restore and undo a rich history',
    test: (seed, without) => kindOfSeed(seed, without) === 'worst-day',
  },
  small: {
    what: 'with few nodes and faults, for a short time',
    test: (seed, without) => kindOfSeed(seed, without) === 'small',
  },
  sessions: {
    what: 'with sessions, locks, queues and schedules',
    test: (seed, without) => isFull(seed, without) && seed % sessionSeedStep === 0,
  },
  workflows: {
    what: 'that also have waits, messages, expires and onFailure',
    test: (seed, without) => isFull(seed, without) && seed % workflowSeedStep === 0,
  },
  fleets: {
    what: 'with about 20 machines that come and go',
    test: (seed, without) => isFull(seed, without) && seed % fleetSeedStep === 0,
  },
  instances: {
    what: 'whose applications are upgraded, or deviate',
    test(seed, without) {
      const { app } = drawProfile(seed)
      return isFull(seed, without) && Boolean(app?.deviation || app?.machine?.isUpgraded)
    },
  },
  listeners: {
    what: 'whose members have listeners',
    test: (seed, without) => isFull(seed, without) && drawProfile(seed).listener !== null,
  },
  erasures: {
    what: 'that erase deleted data',
    test: (seed, without) => ['small', 'full'].includes(kindOfSeed(seed, without)) && drawProfile(seed).hasErasures,
  },
  'large-values': {
    what: 'whose logs reach their limits in bytes',
    test: (seed, without) =>
      ['small', 'full'].includes(kindOfSeed(seed, without)) && drawProfile(seed).hasLargeValues === true,
  },
  'lost-files': {
    what: 'in which a script deletes the files of running nodes',
    test: (seed, without) => ['small', 'full'].includes(kindOfSeed(seed, without)) && losesFiles(seed),
  },
  'old-data': {
    what: 'whose nodes begin with a store below the floor, and unequal logs',
    test: (seed, without) => ['small', 'full'].includes(kindOfSeed(seed, without)) && hasOldData(seed),
  },
  status: {
    what: 'that also check the status under lasting faults',
    test: (seed, without) => isFull(seed, without) && seed % statusSeedStep === 0,
  },
} as const satisfies Record<string, { readonly what: string; readonly test: Test }>

export type Selection = keyof typeof selections

export const selectionNames = Object.keys(selections) as Selection[]

export interface Choice {
  readonly from: number
  readonly count: number
  readonly only?: readonly Selection[]
  readonly without?: readonly AnyFaultKind[]
  /** What a whole-stack history must have. */
  readonly parts?: readonly Part[]
}

/** Far more than lie between two seeds of any possible selection. */
const maxDistance = 100_000

/** The next seeds that belong to all selections. Throws if the selections exclude each other. */
export function chooseSeeds({ from, count, only = [], without = [], parts = [] }: Choice): number[] {
  const seeds: number[] = []
  for (let seed = from; seeds.length < count; seed++) {
    const isSelected = only.every((name) => selections[name].test(seed, without))
    if (isSelected && parts.every((part) => hasPart(drawPlan(seed), part))) seeds.push(seed)
    else if (seed - (seeds.at(-1) ?? from) > maxDistance)
      throw new Error(`No seed fits ${only.map((name) => `--${name}`).join(' and ')}. Leave out one of the options.`)
  }
  return seeds
}
