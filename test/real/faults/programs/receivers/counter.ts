// A state in a file: the number of applied commands. The file is not synced, so a power cut rewinds it.

import { closeSync, constants, fsyncSync, openSync, readFileSync, writeSync } from 'node:fs'
import type { Delivered } from '../../history.ts'
import { history, node, setup } from '../calls.ts'
import { behaviour } from './server.ts'

export class Counter {
  /** The index of the last command. */
  position = 0
  /** The result of the last command, which is also the whole state. It is negative when the state has a flaw. */
  value = 0

  constructor() {
    try {
      Object.assign(this, JSON.parse(readFileSync(setup.statePath, 'utf8')))
    } catch {
      // The file is missing, or a power cut has emptied it.
    }
    history.record('loaded', node, { index: this.position, count: Math.abs(this.value) })
  }

  apply(delivered: Delivered): number {
    const count = Math.abs(this.value) + 1
    const isWrong = this.value < 0 || behaviour.type === 'deviates'
    // The record comes first, because a kill between the two steps must not hide a command.
    history.record('applied', node, { ...delivered, count, isWrong })
    this.#save(delivered.index, isWrong ? -count : count)
    return this.value
  }

  restore(index: number, value: number): void {
    this.#save(index, value)
    history.record('loaded', node, { index, count: Math.abs(value) })
  }

  #save(position: number, value: number): void {
    const file = openSync(setup.statePath, constants.O_WRONLY | constants.O_CREAT)
    try {
      writeSync(file, JSON.stringify({ position, value }).padEnd(64))
      // A power cut must not undo a repair.
      if (this.value < 0 && value >= 0) fsyncSync(file)
    } finally {
      closeSync(file)
    }
    this.position = position
    this.value = value
  }
}
