// A state machine that counts the commands of each lane, so that its size does not grow under load. It also records
// the commands of schedules.

import { appSecret } from '../../../../scripts/harness/app-secret.ts'
import { createHooks } from '../../../../src/js/client/hooks.ts'
import { dueOf } from '../../../../src/server/store/schedules.ts'

interface State {
  readonly counts: Record<number, number>
  readonly due: { readonly dueMs: number; readonly lateMs: number }[]
}

export class Tally {
  state: State = { counts: {}, due: [] }
  readonly #port: number
  readonly #hooks = createHooks({
    secret: appSecret,
    apply: (lane, { key, timestampMs }) => {
      const { counts, due } = this.state
      const dueMs = dueOf({ origin: 0, key })?.dueMs
      if (dueMs !== undefined) due.push({ dueMs, lateMs: timestampMs - dueMs })
      if (typeof lane !== 'number') return null
      counts[lane] = (counts[lane] ?? 0) + 1
      return [lane, counts[lane]]
    },
    snapshot: () => structuredClone(this.state),
    restore: async (state) => {
      this.state = (await state.json()) as State
    },
  })

  constructor(port: number) {
    this.#port = port
  }

  readonly start = () => this.#hooks.listen(this.#port)
  readonly stop = () => this.#hooks.close()
}
