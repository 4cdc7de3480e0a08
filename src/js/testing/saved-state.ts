// Reads the file that `raft-sidecar verify --state` has written, for the option `from` of testMachine.

import { readFileSync } from 'node:fs'
import { thrownText } from '../machine/log-commands.ts'
import { shortText } from '../machine/values.ts'

export function readSavedState(file: string | URL): Buffer {
  const remedy = 'Give the path of the FILE that "raft-sidecar verify BACKUP --state FILE" writes'
  const wrong = (reason: string) => new TypeError(`Cannot begin from ${shortText(file)}: ${reason}. ${remedy}.`)
  if (typeof file !== 'string' && typeof file?.href !== 'string') throw wrong('it is not a path')
  let bytes: Buffer
  try {
    bytes = readFileSync(file)
  } catch (error) {
    throw wrong(thrownText(error))
  }
  const start = bytes.toString('latin1', 0, 20)
  if (start.startsWith('RAFTSNAP')) throw wrong('it is a whole backup')
  if (!start.startsWith('{"machine":')) throw wrong('it does not hold a state of defineMachine')
  if (start === '{"machine":1}\n') throw wrong('the backup was taken before the machine first started')
  return bytes
}
