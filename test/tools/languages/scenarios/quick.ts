// The scenarios that wait for no long time. Those with nodes of their own take longest, so they start first.

import { choices } from './choices.ts'
import { commands } from './commands.ts'
import { connections } from './connections.ts'
import { earlierGo } from './earlier-go.ts'
import { fallbacks } from './fallbacks.ts'
import { jobs } from './jobs.ts'
import { locks } from './locks.ts'
import { messages } from './messages.ts'
import { parallel } from './parallel.ts'
import { refusals } from './refusals.ts'
import { repeats } from './repeats.ts'
import { replays } from './replays.ts'
import { retention } from './retention.ts'
import { room } from './room.ts'
import { steps } from './steps.ts'
import { store } from './store.ts'
import { together } from './together.ts'
import { versions } from './versions.ts'
import { workers } from './workers.ts'

export const quick = {
  ...earlierGo,
  ...connections,
  ...refusals,
  ...room,
  ...retention,
  ...commands,
  ...store,
  ...workers,
  ...steps,
  ...replays,
  ...repeats,
  ...versions,
  ...together,
  ...fallbacks,
  ...parallel,
  ...messages,
  ...choices,
  ...locks,
  ...jobs,
}
