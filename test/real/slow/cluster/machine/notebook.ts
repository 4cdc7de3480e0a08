// A machine that does what its arguments say, so that each test can choose its timers, jobs and failures.

import { defineMachine, type MachineJobOptions } from '../../../../../src/js/machine/machine.ts'

interface Reminder {
  readonly text: string
  readonly afterMs: number
}

export interface Post {
  readonly queue: string
  readonly jobs: readonly unknown[]
  readonly options?: MachineJobOptions
}

export const notebook = defineMachine({
  state: () => ({ notes: [] as string[] }),
  commands: {
    note: (state, text: string) => state.notes.push(text),
    /** Returns the due time. */
    remind(_, { text, afterMs }: Reminder, { setTimer, now }): number {
      setTimer(text, afterMs, this.ring, text)
      return now + afterMs
    },
    ring(state, text: string, { addJob }) {
      if (text === 'broken') throw new RangeError('the bell is broken')
      state.notes.push(text)
      addJob('rings', text)
    },
    post(_, { queue, jobs, options }: Post, { addJob }) {
      for (const data of jobs) addJob(queue, data, options)
    },
    fail(state, text: string, { addJob, setTimer }) {
      addJob('rings', text)
      setTimer(text, 0, this.ring, text)
      state.notes.push(`before ${text}`)
      throw new RangeError(text)
    },
  },
})
