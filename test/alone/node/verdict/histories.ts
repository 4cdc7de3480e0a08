// All short histories of a cluster with two to four members. One instance goes wrong, and one member may be away.

import { Cluster, type Member, type Setup } from './cluster.ts'

/** The steps that can follow this history. Steps that would change nothing, or only swap names, are left out. */
export function stepsAfter(history: readonly string[], cluster: Cluster): readonly string[] {
  const { members, running, voters, commandIndexes } = cluster
  const text = history.join()
  // The first founder that no step has named stands for all of them.
  const isUnnamed = ({ id, name }: Member) => id === name && !text.includes(name)
  const distinct = (list: readonly Member[]) => list.filter((each) => !isUnnamed(each) || each === list.find(isUnnamed))
  const sources = running.filter(({ isVoter, instance }) => isVoter && !instance.finding?.isSetAside)
  const steps = ['command']
  if (cluster.machine?.digest) steps.push('compare')
  if (cluster.store.application.digestIndex > 0 && history.at(-1) !== 'elect') steps.push('elect')
  if (members.length < 4) for (const { name } of distinct(sources)) steps.push(`add-from ${name}`)
  for (const member of distinct(members)) {
    const { name, isVoter, instance } = member
    const otherVotes = running.filter((each) => each.isVoter && each !== member).length
    const mayBeAway = 2 * otherVotes > voters.length
    for (const source of mayBeAway ? distinct(sources.filter((each) => each !== member)) : [])
      steps.push(`copy ${name} ${source.name}`)
    if (!isVoter || (voters.length > 2 && 2 * otherVotes >= voters.length)) steps.push(`remove ${name}`)
    if (!running.includes(member)) {
      steps.push(`return ${name}`)
      continue
    }
    if (!text.includes('wrong')) steps.push(`wrong ${name}`)
    if (mayBeAway && running.length === members.length) steps.push(`command-without ${name}`)
    if (!isVoter) steps.push(`promote ${name}`)
    if (commandIndexes.length > 0 || member.digest !== null) steps.push(`restart ${name}`)
    if (commandIndexes.length > 0) steps.push(`crash ${name}`)
    // The operator follows the advice of the status. Where that asks for a decision, the decision is right.
    if (instance.finding?.isOutvoted) steps.push(`repair ${name}`)
    else if (instance.finding !== null && member.isWrong)
      for (const source of distinct(running.filter(({ isWrong }) => !isWrong)))
        steps.push(`repair ${name} ${source.name}`)
  }
  return steps
}

export interface Outcome {
  count: number
  /** A healthy instance is outvoted by wrong ones. */
  readonly blamed: string[]
  /** The repair that the status advises gives a healthy instance the wrong state. */
  readonly overwritten: string[]
  /** A wrong instance loses its finding, while a healthy one remains. */
  readonly cleared: string[]
}

/** Plays every history of up to `length` steps. The instance goes wrong early enough to be copied and then judged. */
export function search(setup: Setup, length: number): Outcome {
  const outcome: Outcome = { count: 0, blamed: [], overwritten: [], cleared: [] }
  function extend(history: readonly string[], before: Cluster): void {
    const isFaultDue = history.length >= length - 3 && !history.some((step) => step.startsWith('wrong'))
    const named = before.members.filter(({ isWrong, instance }) => isWrong && instance.finding !== null)
    for (const step of stepsAfter(history, before)) {
      if (isFaultDue && !step.startsWith('wrong')) continue
      const longer = [...history, step]
      // Private fields cannot be cloned, so each history is played from its start.
      const after = new Cluster(setup, longer)
      outcome.count++
      const healthy = after.members.filter(({ isWrong }) => !isWrong)
      for (const { name, instance, awayAfter } of healthy) {
        if (!instance.finding?.isOutvoted) continue
        if (instance.finding.others.every((id) => after.find(id)?.isWrong)) outcome.blamed.push(longer.join(', '))
        const repaired = [...longer, ...(awayAfter === null ? [] : [`return ${name}`]), `repair ${name}`]
        if (new Cluster(setup, repaired).find(name)?.isWrong) outcome.overwritten.push(repaired.join(', '))
      }
      const isCleared = ({ id }: Member) => after.find(id)?.isWrong && after.find(id)?.instance.finding === null
      if (healthy.length > 0 && named.some(isCleared)) outcome.cleared.push(longer.join(', '))
      if (longer.length < length) extend(longer, after)
    }
  }
  extend([], new Cluster(setup))
  return outcome
}
