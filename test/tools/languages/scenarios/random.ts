// The scenarios that draw random workflows. They take longest, so give them to `runScenarios` first.

import { deployments } from './deployments/deployments.ts'
import { sagas } from './sagas.ts'

export const random = { ...deployments, ...sagas }
