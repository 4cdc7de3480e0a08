// Protects an application's state when its node starts without APP_URL. Such a node takes snapshots that lack the
// state, and these snapshots would replace the only saved copy of the state. So it starts only with APP_URL=none.

import { exitCodes, FatalError, messageOf } from '../base/errors.ts'
import type { Config } from '../config/config.ts'
import type { StoredSnapshot } from '../node/ports.ts'
import type { Disk } from '../storage/disk/disk.ts'
import { replacedStatesIn } from '../storage/replaced-states.ts'
import { Cursor, detachApplication, hadApplication } from '../storage/small-files/cursor.ts'
import { decodePart } from '../storage/snapshots/application-part.ts'
import type { DurableStorage } from '../storage/storage.ts'
import type { Logger } from '../telemetry/logger.ts'

/**
 * Saves the application's state from the newest snapshot to a file, because later snapshots will lack that state. Call
 * this at a start without APP_URL. Rejects with FatalError when the node must not run.
 */
export async function leaveApplication(config: Config, storage: DurableStorage, logger: Logger): Promise<void> {
  const { dataDir, appWebhookUrl, givesUpHooks } = config
  const disk = storage.background
  if (await hadApplication(disk, dataDir)) {
    if (appWebhookUrl !== null) throw refusal('APP_URL was set at its last run')
    if (!givesUpHooks && (await haveHooksAnswered(disk, dataDir))) throw missingUrl()
  }
  const snapshot = storage.hasApplicationState ? await storage.openSnapshot() : null
  try {
    const part = snapshot && (await decodePart(snapshot.application()))
    const position = part?.later?.through ?? part?.state.position ?? 0
    // At position 0, the application has applied no command, so there is no state to save.
    if (snapshot && part && position > 0) {
      if (appWebhookUrl !== null) throw refusal('its snapshot holds the state of an application')
      if (!givesUpHooks) throw missingUrl()
      // After a restore, the snapshot may hold commands that the state does not include yet. Save the whole snapshot as
      // a backup in that case, because only a node can deliver those commands.
      const bytes = part.later === undefined ? part.state.body : wholeFile(snapshot)
      const saved = replacedStatesIn(disk, dataDir).save(snapshot.file.lastIncluded.index, async () => bytes)
      const path = await saved.catch((error: unknown) => Promise.reject(stateNotSavedError(error)))
      const kept = `The application's state through command ${position} is kept in ${path}${part.later ? ', as a backup' : ''}`
      logger.warn(
        { event: 'state-kept', path },
        `APP_URL is none, so the next snapshot will lack the application. ${kept}`,
      )
    }
  } finally {
    await snapshot?.close()
  }
  await detachApplication(disk, dataDir)
}

/** An APP_URL at which no hooks have ever answered was a mistake, and removing it loses nothing. */
async function haveHooksAnswered(disk: Disk, directory: string): Promise<boolean> {
  const cursor = await Cursor.open(disk, directory)
  const hasAnswered = cursor.positionHook.load() || cursor.highest.load() > 0
  await cursor.close()
  return hasAnswered
}

/** Yields all bytes of the snapshot's file, in pieces. */
async function* wholeFile(snapshot: StoredSnapshot): AsyncGenerator<Uint8Array> {
  const pieceBytes = 256 * 1024
  for (let offset = 0; offset < snapshot.file.sizeBytes; offset += pieceBytes) {
    const piece = Buffer.allocUnsafe(pieceBytes)
    yield piece.subarray(0, await snapshot.read(piece, offset))
  }
}

function missingUrl(): FatalError {
  return new FatalError(
    exitCodes.configuration,
    'Cannot start this node without APP_URL: it has had hooks, and its next snapshots and backups would lack their state. Set APP_URL, or set APP_URL=none to give up that state.',
  )
}

/** Creates the error that refuses a start with APP_WEBHOOK_URL, because the application's state would be lost. */
function refusal(why: string): FatalError {
  const sentences = [
    `Cannot start this node with APP_WEBHOOK_URL: ${why}, and a listener's node keeps no such state.`,
    'If the application has hooks, set APP_URL instead.',
    'To give up its state, run all members with only APP_URL=none, and run `raft-sidecar snapshot` on each.',
    'Then set APP_WEBHOOK_URL.',
  ]
  return new FatalError(exitCodes.configuration, sentences.join(' '))
}

function stateNotSavedError(cause: unknown): FatalError {
  if (cause instanceof FatalError) return cause
  const what = `Cannot keep the application's state before a run without APP_URL: ${messageOf(cause)}`
  return new FatalError(exitCodes.ioError, `${what}. Set APP_URL again, or free some disk space.`, { cause })
}
