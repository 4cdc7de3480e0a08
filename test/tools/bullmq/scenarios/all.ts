// Every scenario, by its title.

import { adding } from './adding.ts'
import { flows } from './flows.ts'
import { getters } from './getters.ts'
import { options } from './options.ts'
import { running } from './running.ts'
import type { Scenarios } from './scene.ts'
import { schedulers } from './schedulers.ts'

export const scenarios: Scenarios = { ...adding, ...running, ...flows, ...schedulers, ...getters, ...options }
