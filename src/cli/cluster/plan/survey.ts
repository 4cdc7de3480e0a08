// Joins the file with the reports, and refuses machines on which no command may work.

import { timeOfBeginning } from '../../../server/raft/beginning.ts'
import type { EntryId } from '../../../server/raft/entry.ts'
import type { ClusterFile, ListedMachine } from '../file.ts'
import type { NodeData, RunningNode, ServiceReport, Sightings } from '../observe/report.ts'
import { type CommandPlan, partialPlan, refusePlan, stepOn } from './plan.ts'

export type SeenMachine = ServiceReport & { readonly id: string }
export type WantedMachine = SeenMachine & { readonly listed: ListedMachine }
export type DataHolder<Seen = SeenMachine> = Seen & { readonly data: NodeData }
/** A running member that knows a leader. Its view of the cluster is current. */
export type GuideNode = DataHolder & { readonly node: RunningNode }

export interface MachineSurvey {
  /** The machines that should run a node, without those that are gone. */
  readonly wanted: readonly WantedMachine[]
  /** The removed machines that answer, and still have this node's service. */
  readonly removed: readonly SeenMachine[]
}

/** `gone` is null for a command that cannot go on without a machine. */
export function surveyMachines(file: ClusterFile, seen: Sightings, gone: readonly string[] | null): MachineSurvey {
  const wanted: WantedMachine[] = []
  const silent: string[] = []
  const errors: string[] = []
  for (const listed of file.machines.filter(({ id }) => !gone?.includes(id))) {
    const { id, ssh } = listed
    const sighting = seen.get(id) ?? { error: 'it was not asked', answers: false }
    if ('report' in sighting) wanted.push({ ...sighting.report, id, listed })
    else {
      errors.push(`Cannot look at ${id} (${ssh}): ${sighting.error}`)
      if (!sighting.answers) silent.push(id)
    }
  }
  const ifGone =
    gone === null
      ? 'give it the `ssh` and `address` of its replacement, or write `removed: true`'
      : `switch it off, and add --gone ${[...gone, ...silent].join()}`
  if (silent.length > 0) errors.push(`Start each machine that does not answer. If one is gone permanently, ${ifGone}.`)
  if (errors.length > 0) refusePlan(errors.join('\n'))
  for (const machine of wanted) {
    const { id, listed, missingDisk } = machine
    if (missingDisk !== null) refusePlan(`${id} has no disk at ${missingDisk}. Mount the disk or its replacement.`)
    if ((ownerOf(machine) ?? id) !== id)
      refusePlan(`${listed.ssh} holds the node ${ownerOf(machine)}, but the file calls it ${id}. Correct the file.`)
  }
  const removed = file.removed.flatMap(({ id }) => {
    const sighting = seen.get(id)
    return sighting && 'report' in sighting && ownerOf(sighting.report) === id ? [{ ...sighting.report, id }] : []
  })
  return { wanted, removed }
}

/** The release that the node runs, or else the installed one. A new package takes effect only at a restart. */
export function releaseOf({ id, releases, installed }: SeenMachine): string | undefined {
  return releases?.[id] ?? installed?.release
}

function ownerOf({ data, settings }: ServiceReport): string | undefined {
  return data?.owner ?? settings.NODE_ID
}

/** Files that are half replaced say nothing about their cluster, so this plan comes before all others. */
export function planRollBacks({ wanted }: MachineSurvey): CommandPlan | null {
  const steps = wanted
    .filter(({ files }) => files === 'half-replaced')
    .map((machine) => stepOn(machine, 'roll back an interrupted exchange of its files', { type: 'roll-back' }))
  return steps.length > 0 ? partialPlan([steps]) : null
}

/** The machines with readable data, the longest log first. */
export function dataHolders<Seen extends SeenMachine>(machines: readonly Seen[]): readonly DataHolder<Seen>[] {
  return machines
    .filter((machine): machine is DataHolder<Seen> => machine.data !== null)
    .sort((a, b) => longestLogFirst(a.data, b.data))
}

/** Orders logs as an election does. Among a majority, the first has every acknowledged write. */
export function longestLogFirst(a: { readonly last: EntryId }, b: { readonly last: EntryId }): number {
  return b.last.term - a.last.term || b.last.index - a.last.index
}

export function guideAmong(machines: readonly SeenMachine[]): GuideNode | undefined {
  const guides = dataHolders(machines).filter((machine): machine is GuideNode => machine.node?.hasLeader === true)
  return guides.find(({ node }) => node.role === 'leader') ?? guides[0]
}

export function listsMember({ data }: { readonly data: NodeData }, id: string): boolean {
  return data.members.some((member) => member.id === id)
}

/** The members of the cluster that the file does not list. */
export function outsiders({ machines, removed }: ClusterFile, holder: DataHolder | undefined) {
  return holder?.data.members.filter((member) => ![...machines, ...removed].some(({ id }) => id === member.id)) ?? []
}

/** Whether these members of one cluster could elect a leader if all of them ran. */
export function couldElect(holders: readonly DataHolder[]): boolean {
  const voters = holders[0]?.data.members.filter(({ isVoter }) => isVoter) ?? []
  return voters.filter((voter) => holders.some(({ id }) => id === voter.id)).length > voters.length / 2
}

/** The current files of a machine, or one of its old directories. */
export interface DataCopy extends NodeData {
  readonly on: string
  readonly old: string | null
  /** What `recover --from` takes. */
  readonly path: string
}

/** All copies on these machines, the longest log first. Of equal logs, current files come first. */
export function dataCopies(machines: readonly SeenMachine[]): readonly DataCopy[] {
  return [
    ...dataHolders(machines).map(({ id, data }) => ({ ...data, on: id, old: null, path: id })),
    ...machines.flatMap(({ id, old }) =>
      old.map((data) => ({ ...data, on: id, old: data.name, path: `${id}/${data.name}` })),
    ),
  ].sort(longestLogFirst)
}

/** The longest log of each cluster. */
export function bestCopies(copies: readonly DataCopy[]): readonly DataCopy[] {
  return copies.filter((copy) => copies.find(({ cluster }) => cluster === copy.cluster) === copy)
}

export function timeOfFounding({ after }: NodeData): string {
  return new Date(timeOfBeginning({ index: after, term: 0 })).toISOString()
}

export function describeData({ cluster, last, timestamp }: NodeData): string {
  return `cluster ${cluster.slice(0, 8)} through entry ${last.index}${timestamp === null ? '' : ` of ${timestamp}`}`
}

/** Describes each cluster, with the command that continues it on a line of its own, ready to paste. */
export function recoveryChoices(copies: readonly DataCopy[]): string {
  return bestCopies(copies)
    .map((copy) => `\n  Continue ${describeData(copy)}:\n    raft-sidecar cluster recover --from ${copy.path}`)
    .join('')
}

export function refuseSeveralClusters(holders: readonly DataHolder[]): void {
  const clusters = new Set(holders.map(({ data }) => data.cluster))
  if (clusters.size < 2) return
  const choices = recoveryChoices(dataCopies(holders).filter(({ cluster }) => clusters.has(cluster)))
  refusePlan(`The machines hold different clusters. Check each \`ssh\` in the file, or choose one cluster:${choices}`)
}
