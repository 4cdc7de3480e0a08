// Sends a secret only to a machine that lacks it. A missing value would remove the secret, so a step names the place
// where the machine already has it, such as `<keep:token root 0>`. The agent then reads it from that place.
//
// A digest in place of the name would let a reader of sudo's log test guesses. A name holds only until a step changes
// the machine's secrets. That suffices, because the command reads new reports before it sets a machine up again.

import { fileSettings } from './file.ts'
import { hasPrivateKey, partsOfUrl, publicFiles } from './hidden-secrets.ts'
import type { HeldSecrets, Sighting } from './observe/report.ts'
import type { MachineAction } from './plan/plan.ts'

const keepWord = /^<keep:(.+)>$/

export function withKeepWords(action: MachineAction, sighting: Sighting | undefined): MachineAction {
  if (!sighting || !('report' in sighting)) return action
  const places = placesOf(sighting.report)
  return mapSecrets(action, (secret) => {
    const [place] = places.find(([, held]) => held === secret) ?? []
    return place === undefined ? secret : `<keep:${place}>`
  })
}

/** Runs in the agent, before the step changes anything. */
export function withKeptSecrets<Action extends MachineAction>(action: Action, held: HeldSecrets): Action {
  const places = new Map(placesOf(held))
  return mapSecrets(action, (text) => {
    const [, place] = keepWord.exec(text) ?? []
    if (place === undefined) return text
    const secret = places.get(place)
    if (!secret) throw new Error(`The secrets of this machine have changed while the command ran: ${place} is gone.`)
    return secret
  })
}

export function carriesSecrets(action: MachineAction): boolean {
  let carries = false
  mapSecrets(action, (text) => {
    carries ||= !keepWord.test(text)
    return text
  })
  return carries
}

function placesOf({ secrets, settings, afterBackup, handedToken }: HeldSecrets) {
  const { peer, app, tokens, singleToken, files } = secrets
  const numbered = (name: string, list: readonly string[]) => list.map((each, at) => [`${name} ${at}`, each] as const)
  return [
    ...numbered('secret', peer),
    ...numbered('APP_SECRET', app),
    ...[...new Set(tokens.map(({ name }) => name))].flatMap((name) =>
      numbered(
        `token ${name}`,
        tokens.filter((each) => each.name === name).map(({ token }) => token),
      ),
    ),
    ...numbered('APP_WEBHOOK_URL', settings.APP_WEBHOOK_URL?.match(partsOfUrl) ?? []),
    ...Object.entries({ ...files, API_TOKEN: singleToken, afterBackup, handedToken }),
  ]
}

/** Changes each text of an action that `reportFilter` would hide in a report. */
function mapSecrets<Action extends MachineAction>(action: Action, change: (text: string) => string): Action {
  if (action.type === 'hand-over') return { ...action, token: change(action.token) }
  if (action.type === 'back-up') return { ...action, afterBackup: action.afterBackup && change(action.afterBackup) }
  if (action.type !== 'set-up') return action
  const { setup } = action
  const { peer, app, tokens, singleToken } = setup.secrets
  const files = { ...setup.secrets.files }
  for (const name of fileSettings) {
    const text = files[name]
    if (text && (!publicFiles.includes(name) || hasPrivateKey(text) || keepWord.test(text))) files[name] = change(text)
  }
  const url = setup.settings.APP_WEBHOOK_URL?.replace(partsOfUrl, change)
  return {
    ...action,
    setup: {
      ...setup,
      settings: { ...setup.settings, ...(url && { APP_WEBHOOK_URL: url }) },
      afterBackup: setup.afterBackup && change(setup.afterBackup),
      secrets: {
        peer: peer.map(change),
        app: app.map(change),
        tokens: tokens.map((each) => ({ ...each, token: change(each.token) })),
        singleToken: singleToken && change(singleToken),
        files,
      },
    },
  }
}
