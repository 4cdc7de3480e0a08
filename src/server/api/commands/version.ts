// With `?version=`, a command enters the log only after that version of the application is in force.

import type { Node } from '../../node/contract.ts'
import { Refusal } from '../http/problem.ts'

/** Throws the refusal. The version never falls, so a command that passes runs under this version or a later one. */
export function requireVersion(node: Node, text: string | undefined): void {
  if (text === undefined) return
  if (!/^[1-9]\d{0,9}$/.test(text))
    throw new Refusal('invalid-parameter', 'The query parameter `version` is not valid: give a whole number from 1.')
  const refusal = node.admitVersion(Number(text))
  if (refusal !== null) throw refusal
}
