// Decides the secrets of every machine from those that the machines have. Two secrets of one kind mean that a rotation
// is in progress, so the machines themselves say how to finish it.

import type { Token, TokenRole } from '../../../server/config/roles.ts'
import { type ClusterFile, certificateSettings, defaultTokens, fileSettings, hasHooks } from '../file.ts'
import type { MachineSecrets } from '../observe/report.ts'
import { listNames, type PlanStep, refusePlan, stepOn } from './plan.ts'
import type { SeenMachine, WantedMachine } from './survey.ts'

export interface SecretWishes {
  /** Returns a random secret for `secret`, APP_SECRET or a token's name. One command always gets the same. */
  readonly fresh: (name: string) => string
  /** The secrets from --secrets. */
  readonly supplied: Pick<MachineSecrets, 'peer' | 'app' | 'tokens'>
  readonly rotate?: string | undefined
  readonly retire?: string | undefined
}

export interface SharedSecretPlan extends Omit<MachineSecrets, 'files'> {
  /** Whether a node may not accept the final secret or certificates yet. All nodes then keep the earlier ones too. */
  readonly isFirstRound: boolean
  readonly notes: readonly string[]
}

/** `members` are the machines whose secrets count. */
export function planSecrets(
  file: ClusterFile,
  members: readonly SeenMachine[],
  wishes: SecretWishes,
): SharedSecretPlan {
  const { fresh, supplied, rotate, retire } = wishes
  const isNew = members.every(({ setUp, files }) => (setUp === 'none' || setUp === 'unfinished') && files !== 'data')
  const all = members.map(({ secrets }) => secrets)
  const notes: string[] = []
  const changed = (name: string, secrets: readonly string[]) => {
    if (retire === name && name !== 'secret') return secrets.slice(-1)
    if (rotate !== name) return secrets
    if (name !== 'secret' && secrets.length > 0)
      notes.push(
        `Both the old and the new ${name} work afterwards. Restart the programs that use it, and run \`raft-sidecar cluster apply --retire ${name}\`.`,
      )
    return secrets.length > 1 || secrets.includes(fresh(name)) ? secrets : [...secrets, fresh(name)]
  }
  const existing = (name: string, read: (secrets: SecretWishes['supplied']) => readonly string[]) => {
    const found = agreed(name, members, read)
    const lacking = members.filter(({ secrets }) => found.length > 1 && read(secrets).at(-1) !== found.at(-1))
    if (lacking.length > 0 && [retire, `token ${retire}`].includes(name))
      refusePlan(
        `The new ${name} has not reached ${listNames(lacking)}. Run a plain \`raft-sidecar cluster apply\` first.`,
      )
    const given = read(supplied).at(-1)
    if (given && found.length > 0 && !found.includes(given))
      refusePlan(`The machines already have another ${name} than --secrets. Leave that file out.`)
    return found.length > 0 ? found : read(supplied)
  }
  const orFresh = (name: string, secrets: readonly string[], isNeeded: boolean) =>
    changed(name, secrets.length === 0 && isNeeded ? [fresh(name)] : secrets)

  const usesCertificates = file.machines.some(({ files }) => 'TLS_CERT' in files)
  if (usesCertificates && rotate === 'secret')
    refusePlan('The nodes use certificates, so there is no secret to rotate.')
  const peerSecrets = existing('secret', ({ peer }) => peer)
  const peer = orFresh('secret', peerSecrets, !usesCertificates)
  const isFirstRound = members.some(({ secrets, needsRestart }) => {
    const hasCertificate = secrets.files.TLS_CERT !== undefined
    const count = secrets.peer.length + Number(hasCertificate)
    const hasFinal = usesCertificates ? hasCertificate : secrets.peer.at(-1) === peer.at(-1)
    return count > 0 && (!hasFinal || (needsRestart && count > 1))
  })

  const hasApplication = file.machines.some(({ settings }) => hasHooks(settings) || settings.APP_WEBHOOK_URL)
  const appSecrets = existing('APP_SECRET', ({ app }) => app)
  const isFirstAppSecret = hasApplication && appSecrets.length === 0
  const app = isFirstAppSecret ? [fresh('APP_SECRET')] : changed('APP_SECRET', appSecrets)
  // An application without a secret ignores signatures, so it keeps working until its restart.
  if (isFirstAppSecret && !isNew)
    notes.push(
      'The nodes will sign their requests. Restart your application afterwards, so that it checks them. Outside application@.service, first give it the output of `raft-sidecar cluster secret APP_SECRET`.',
    )

  const known = [...all, supplied].flatMap(({ tokens }) => tokens)
  const roles = new Map<string, TokenRole>(known.map(({ name, role }) => [name, role]))
  const areFirst = known.length === 0 && (isNew || file.tokens !== null)
  for (const [name, role] of Object.entries({ ...(areFirst && defaultTokens), ...file.tokens })) roles.set(name, role)
  if (rotate !== undefined && ![...roles.keys(), 'secret', 'APP_SECRET'].includes(rotate))
    refusePlan(`Cannot rotate ${rotate}: give one of ${['secret', 'APP_SECRET', ...roles.keys()].join(', ')}.`)
  if (retire !== undefined && retire !== 'APP_SECRET' && !roles.has(retire))
    notes.push(`The cluster has no token named ${retire}, so none is retired.`)
  const singleToken = all.find((each) => each.singleToken !== null)?.singleToken ?? null
  // The application gets its first token before the nodes require it.
  const handed = members.map((each) => each.handedToken).find((token) => token !== null && token !== singleToken)
  const tokens = [...roles].flatMap(([name, role]): Token[] => {
    if (!Object.hasOwn({ ...defaultTokens, ...file.tokens }, name)) {
      if (retire === name) return []
      notes.push(
        `The token ${name} is not in the file. It works until \`raft-sidecar cluster apply --retire ${name}\`.`,
      )
    }
    const found = existing(`token ${name}`, (secrets) => tokensNamed(secrets, name))
    const first = areFirst && name === 'application' && handed ? [handed] : found
    return orFresh(name, first, true).map((token) => ({ name, role, token }))
  })
  if (tokens.length > 0 && singleToken === null && !tokens.some(({ role }) => role === 'operator'))
    refusePlan('No token would have the role operator, which backups need. Add `root: operator` to `tokens`.')
  if (areFirst && !isNew) notes.push('The nodes will require tokens. Every caller without one is then LOCKED OUT.')
  return { peer, app, tokens, singleToken, isFirstRound, notes }
}

export function tokensNamed({ tokens }: Pick<MachineSecrets, 'tokens'>, name: string): readonly string[] {
  return tokens.filter((each) => each.name === name).map(({ token }) => token)
}

/** Merges the lists of the machines. A secret that one machine has retired stays retired. */
function agreed(name: string, members: readonly SeenMachine[], read: (secrets: MachineSecrets) => readonly string[]) {
  const having = members.filter(({ secrets }) => read(secrets).length > 0)
  const lists = having.map(({ secrets }) => read(secrets)).sort((a, b) => b.length - a.length)
  const [longest = []] = lists
  if (lists.flat().some((secret) => !longest.includes(secret)))
    refusePlan(
      `${listNames(having)} do not have the same ${name}. Check each \`ssh\` in the file, or give them the same with raft-sidecar-install.`,
    )
  // A machine that has missed a whole rotation of the nodes' secret must still reach the others.
  if (name === 'secret') return longest
  const current = lists.filter((list) => list.at(-1) === longest.at(-1))
  return longest.filter((secret) => current.every((list) => list.includes(secret)))
}

/** The secrets of one machine. In the first round, it accepts both the earlier and the final credentials of peers. */
export function secretsFor({ id, listed, secrets: own }: WantedMachine, shared: SharedSecretPlan): MachineSecrets {
  const { app, tokens, singleToken, isFirstRound } = shared
  const files: Record<string, string> = {}
  for (const name of fileSettings) {
    const given = listed.files[name]
    const isKept = given !== undefined || (isFirstRound && certificateSettings.includes(name))
    const content = given?.content ?? (isKept ? own.files[name] : undefined)
    if (content !== undefined) files[name] = content
    else if (given) refusePlan(`${id} has no ${name} yet, and ${given.path} does not exist. Put that file there.`)
  }
  const final = 'TLS_CERT' in listed.files ? [] : shared.peer.slice(-1)
  return { peer: isFirstRound ? shared.peer : final, app, tokens, singleToken: own.singleToken ?? singleToken, files }
}

/**
 * Returns the steps that give applications a token which their node is about to require. Once none is left, it refuses
 * while an application still runs with a secret that would stop working.
 */
export function planHandOver(machines: readonly WantedMachine[], shared: SharedSecretPlan): readonly PlanStep[] {
  // A repeated --rotate may draw another new token, so only the oldest is sure to last.
  const [token] = tokensNamed(shared, 'application')
  const steps: PlanStep[] = []
  const restarts: string[] = []
  for (const machine of machines.filter(({ setUp }) => setUp !== 'none')) {
    const { secrets: own, handedToken } = machine
    const accepted = [...shared.tokens.map((each) => each.token), own.singleToken]
    const losesToken = own.tokens.length === 0 || own.tokens.some((each) => !accepted.includes(each.token))
    const needsToken = token !== undefined && losesToken
    if (needsToken && (handedToken === null || !accepted.includes(handedToken)))
      steps.push(stepOn(machine, 'give the application its token', { type: 'hand-over', token }))
    // On a machine that has missed a whole rotation, a restart would load the retired APP_SECRET again.
    const verb = own.app.length > 0 && !own.app.some((each) => shared.app.includes(each)) ? 'stop' : 'restart'
    for (const { unit, secrets } of machine.applications) {
      const hasOneOf = (list: readonly (string | null)[]) => secrets.some((secret) => list.includes(secret))
      if ((needsToken && !hasOneOf(accepted)) || (hasOneOf(own.app) && !hasOneOf(shared.app)))
        restarts.push(`\n  ssh ${machine.listed.ssh} sudo systemctl ${verb} ${unit}`)
    }
  }
  if (steps.length === 0 && restarts.length > 0)
    refusePlan(
      `Your application still runs with an earlier token or secret, and would be locked out. Run these one after the other, and repeat this command:${restarts.join('')}`,
    )
  return steps
}
