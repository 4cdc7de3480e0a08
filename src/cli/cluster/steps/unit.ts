// Stops, holds and starts the node of a service, and waits for it.

import { setTimeout as delay } from 'node:timers/promises'
import { messageOf } from '../../../server/base/errors.ts'
import { whyApplicationIsNotReady, whyNotReady } from '../../commands/commands.ts'
import { judgeStop } from '../../commands/safe-to-stop.ts'
import { knowsLeader, withOwnNode } from '../observe/node.ts'
import type { NodeHold } from '../observe/report.ts'
import {
  dataDirectoryOf,
  lastWords,
  runTool,
  type ServiceLayout,
  savedText,
  saveText,
  unitProperties,
} from '../service.ts'

async function stopUnit(unit: string): Promise<void> {
  if ((await unitProperties(unit)).ActiveState === 'inactive') return
  // An application that restarts would cancel an ordinary stop.
  await runTool('systemctl', ['stop', '--job-mode=replace-irreversibly', unit])
}

export async function startNode({ unit }: ServiceLayout, verb: 'start' | 'restart'): Promise<void> {
  await runTool('systemctl', [verb, unit]).catch(async () => {
    throw new Error(`The node did not start. ${await lastWords(unit, 'err')}`)
  })
}

/** The condition is never true, so `Wants=` of a restarting application cannot start the node. */
export async function holdNode(service: ServiceLayout, { kind, command }: NodeHold): Promise<void> {
  saveText(service.hold, `# ${command}\n# kind: ${kind}\n\n[Unit]\nConditionPathExists=!/`)
  await runTool('systemctl', ['daemon-reload'])
  await stopUnit(service.unit)
}

export async function endHold(service: ServiceLayout): Promise<void> {
  saveText(service.hold, null)
  await runTool('systemctl', ['daemon-reload'])
}

/** The application can still start the unit. A removed node then stops again, but one without its data would join. */
export async function turnOffNode(service: ServiceLayout): Promise<void> {
  saveText(service.turnedOff, `[Unit]\nAssertPathExists=${dataDirectoryOf(service).replaceAll('%', '%%')}/metafile`)
  await runTool('systemctl', ['disable', service.timer, service.unit])
  for (const unit of [service.timer, service.unit]) await stopUnit(unit)
}

/** A copy that hangs must not keep the lock. So this returns early, and the next start joins the running one. */
export async function runBackupUnit({ backupUnit: unit }: ServiceLayout): Promise<string | null> {
  const exitCode = await runTool('sh', ['-c', 'timeout 20 systemctl start "$0"; echo $?', unit])
  if (exitCode === '0') return null
  if (exitCode === '124') return `The backup or its copy still runs. To end it, run there: systemctl stop ${unit}`
  throw new Error(
    `The node runs, but the backup or its copy has failed. Correct the script or what it needs there. Only to go on without copies, take afterBackup out of the file.\n${await lastWords(unit, 'info')}`,
  )
}

/** Unlike the installer, this never restarts a node that knows no leader. */
export async function untilSafeToStop(service: ServiceLayout): Promise<void> {
  const reason = await poll(30_000, () =>
    withOwnNode(service, async (_, status) => {
      const { safeToStop, reason, detail } = judgeStop(status)
      return safeToStop || reason === 'too-few-voters' ? null : detail
    }).catch(messageOf),
  )
  if (reason !== null) throw new Error(`The node keeps running, because it is not safe to stop. ${reason}`)
}

/** Resolves with null once the node has caught up, and after `timeoutMs` with what it still waits for. */
export function whyNodeIsNotReady(service: ServiceLayout, timeoutMs: number): Promise<string | null> {
  return poll(timeoutMs, async () => {
    if (/failed|inactive/.test((await unitProperties(service.unit)).ActiveState ?? ''))
      throw new Error(`The node has stopped. ${await lastWords(service.unit, 'err')}`)
    return await withOwnNode(service, async (client, status) => {
      const role = status.members.find(({ self }) => self)?.role ?? 'joining'
      if (!knowsLeader(status) || status.storeLagMs === null || role === 'joining') return status.diagnosis
      if (savedText(service.awaited) !== 'application') return null
      const reason = (await whyNotReady(client, '')) ?? (await whyApplicationIsNotReady(client, ''))
      const advice = `The application answered before the restart. If you have changed its URL in the file, correct that, and apply again. Only to go on without the application, delete ${service.awaited} there.`
      return reason && `${reason.replace(/\.?$/, '.')} ${advice}`
    }).catch(messageOf)
  })
}

/** Resolves with null as soon as the check does, and after `timeoutMs` with its last reason. */
export async function poll(timeoutMs: number, check: () => Promise<string | null>): Promise<string | null> {
  for (const endMs = performance.now() + timeoutMs; ; await delay(1000)) {
    const reason = await check()
    if (reason === null || performance.now() > endMs) return reason
  }
}
