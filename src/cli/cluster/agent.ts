// `raft-sidecar --agent NAME …` runs as root on a machine, for one report or step. The operator's command starts it
// over SSH, and the installer starts it for all that needs the node's own code, such as reading the settings.

import { existsSync } from 'node:fs'
import { hostname } from 'node:os'
import { json } from 'node:stream/consumers'
import { version } from '../../common/package.ts'
import { messageOf } from '../../server/base/errors.ts'
import { resembledSetting } from '../../server/config/misspelled.ts'
import { knownNames } from '../../server/config/settings.ts'
import { joinOnlyName } from '../../server/storage/small-files/newcomer-file.ts'
import { changeSettings } from './change-settings.ts'
import { checkServiceSettings } from './check-settings.ts'
import { isSettingOfFile } from './file.ts'
import { whyNoRollingUpgrade } from './floor.ts'
import { withKeptSecrets } from './kept-secrets.ts'
import { inspectMachine, inspectSecrets, type ReportOptions } from './observe/inspect.ts'
import { knowsLeader, releasesIn, withOwnNode } from './observe/node.ts'
import { reportVersion } from './observe/report.ts'
import type { MachineAction, SourceTrial } from './plan/plan.ts'
import {
  afterBackupFile,
  dataDirectoryOf,
  debHome,
  layoutOf,
  runTool,
  type ServiceLayout,
  savedSettings,
  saveText,
} from './service.ts'
import { beginNewCluster, holdForGoingBack, rollBackFiles, setFilesAside, trySource } from './steps/data.ts'
import { checkRuntimeOptions, setUpMachine } from './steps/set-up.ts'
import { endHold, holdNode, runBackupUnit, startNode, turnOffNode, whyNodeIsNotReady } from './steps/unit.ts'

export type AgentRequest =
  MachineAction | ({ readonly type: 'report' } & ReportOptions) | ({ readonly type: 'trial' } & SourceTrial)

/** Resolves with the exit code. */
export async function runAgent([name = '', verb, ...given]: readonly string[]): Promise<number> {
  const service = layoutOf(name)
  // systemd and the service must be able to read the settings. Each secret gets its own mode.
  process.umask(0o022)
  try {
    if (verb !== 'request') await serveInstaller(service, verb, given)
    else if (Number(given[0]) !== reportVersion)
      throw new Error(`Install raft-sidecar ${version} on your own computer.`)
    else
      console.log(
        JSON.stringify((await answer(service, (await json(process.stdin)) as AgentRequest, String(given[1]))) ?? null),
      )
    return 0
  } catch (error) {
    console.error(messageOf(error))
    return 1
  }
}

/** A step resolves with nothing, or with the reason why it must be asked for again. */
async function answer(service: ServiceLayout, request: AgentRequest, uploads: string): Promise<unknown> {
  const whole = <Action extends MachineAction>(action: Action) => withKeptSecrets(action, inspectSecrets(service))
  switch (request.type) {
    case 'report':
      return await inspectMachine(service, request)
    case 'trial':
      return await trySource(service, request, uploads)
    case 'set-up':
      return await setUpMachine(service, whole(request), uploads)
    case 'wait': {
      const reason = await whyNodeIsNotReady(service, 10_000)
      if (reason === null) for (const path of [service.awaited, service.firstTry]) saveText(path, null)
      return reason
    }
    case 'hand-over':
      return saveText(service.handedToken, whole(request).token, 0o600)
    case 'back-up':
      saveText(afterBackupFile, whole(request).afterBackup, 0o700)
      return await runBackupUnit(service)
    case 'remove':
      return void (await withOwnNode(service, (client) => client.removeMember(request.member, { timeoutMs: 60_000 })))
    case 'turn-off':
      return await turnOffNode(service)
    case 'end-restarts':
      return saveText(service.restarted, null)
    case 'hold':
      return await holdForGoingBack(service, request.command)
    case 'release':
      await endHold(service)
      return await startNode(service, 'start')
    case 'roll-back':
      return await rollBackFiles(service)
    case 'set-aside':
      return await setFilesAside(service)
    case 'begin':
      return await beginNewCluster(service, request, uploads)
    case 'begin-empty':
      saveText(`${dataDirectoryOf(service)}/${joinOnlyName}`, null)
      return void (await runTool(`${debHome}/scripts/install.sh`, [service.name, '--begin-empty']))
    default:
      return request satisfies never
  }
}

async function serveInstaller(
  service: ServiceLayout,
  verb: string | undefined,
  given: readonly string[],
): Promise<void> {
  const [env = '', ...settings] = given
  if (verb === '--get') console.log(savedSettings({ ...service, env })[String(settings[0])] ?? '')
  else if (verb === '--set') changeSettings(env, settings)
  else if (verb === '--check') await checkArguments(service, given)
  else if (verb === '--check-release') await checkRunningRelease(service)
  else if (verb === '--hold')
    await holdNode(service, { kind: 'installer', command: `raft-sidecar-install ${service.name} --hold` })
  else if (verb === '--release') await answer(service, { type: 'release' }, '')
  else if (verb === '--wait') {
    saveText(service.awaited, null)
    const reason = await whyNodeIsNotReady(service, 5 * 60_000)
    if (reason !== null) throw new Error(`The node is not ready after five minutes: ${reason}`)
  } else {
    const report = await inspectMachine(service, { readsOld: true, dials: null })
    const { secrets: _, handedToken: _token, applications: _applications, afterBackup: _script, ...open } = report
    console.log(JSON.stringify(open))
  }
}

/** A node that does not answer passes, because the installer then refuses to restart it for that reason. */
async function checkRunningRelease(service: ServiceLayout): Promise<void> {
  const status = await withOwnNode(service, async (_, status) => status).catch(() => null)
  if (status === null) return
  // A store that has not caught up may still be at an earlier version.
  const clusterVersion = knowsLeader(status) && status.storeLagMs !== null ? status.clusterVersion : null
  const lastStep = `install the package on each machine, and run \`raft-sidecar-install ${service.name}\` there`
  const refusal = whyNoRollingUpgrade({ releases: releasesIn(status), clusterVersion }, service.name, lastStep)
  if (refusal !== null) throw new Error(refusal)
}

/** Checks the settings that the service would have with these arguments of the installer. */
async function checkArguments(service: ServiceLayout, given: readonly string[]): Promise<void> {
  const pairs = (words: readonly string[]): Record<string, string> =>
    Object.fromEntries(words.filter((word) => /^[A-Z]\w*=/.test(word)).map((word) => word.split(/=(.*)/s)))
  const changed = pairs(given)
  for (const [name, value] of Object.entries(changed)) {
    if (value === '' || knownNames.includes(name) || isSettingOfFile(name)) continue
    const meant = resembledSetting(name)
    if (meant !== null) throw new Error(`${name} is not a setting. Did you mean ${meant}?`)
    console.error(`${name} is not a setting of raft-sidecar. It only becomes a variable of the process.`)
  }
  // A drop-in of the operator may hold settings too.
  const show = (name: string) => runTool('systemctl', ['show', '--value', `--property=${name}`, service.unit])
  const inUnit = pairs(
    (await show('Environment')).match(/"[^"]*"|\S+/g)?.map((word) => word.replace(/^"|"$/g, '')) ?? [],
  )
  const files = (await show('EnvironmentFiles')).match(/^.*(?= \(ignore_errors)/gm) ?? []
  const saved = Object.fromEntries(files.flatMap((env) => Object.entries(savedSettings({ ...service, env }))))
  const opposite = changed.MEMBERS ? { JOIN: '' } : changed.JOIN ? { MEMBERS: '' } : {}
  const all: Record<string, string> = {
    NODE_ID: hostname(),
    ...inUnit,
    ...savedSettings(service),
    ...saved,
    ...opposite,
    ...changed,
  }
  const hasTokens =
    Boolean(all.API_TOKEN_FILE || (all.API_TOKENS_FILE ?? existsSync(service.tokens))) ||
    existsSync(service.singleToken) ||
    /Credential\w*=API_TOKEN\b/.test(await runTool('systemctl', ['cat', service.unit]).catch(() => ''))
  // The installer checks the files of certificates itself.
  await checkServiceSettings({ ...all, TLS_CERT: '', TLS_KEY: '', TLS_CA: '' }, { hasTokens })
  await checkRuntimeOptions(all.NODE_OPTIONS)
}
