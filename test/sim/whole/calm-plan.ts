// The plan for a scripted history: three nodes with sessions, and neither load nor faults of its own.
// Import it after the runtime, because it loads the product.

import { calmProfile } from '../scene.ts'
import type { Plan } from './plan.ts'

export const calmPlan: Plan = {
  profile: { ...calmProfile(3), fleet: null, hasSessions: true },
  receiver: 'none',
  workloads: [],
  faults: new Set(),
  secrets: [],
}
