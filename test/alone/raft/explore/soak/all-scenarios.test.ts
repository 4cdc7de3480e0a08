// Explores the Raft core in all scenarios, which takes a few minutes.

import { scenarios } from '../scenarios.ts'
import { describeScenario } from '../suite.ts'

for (const [name, scenario] of Object.entries(scenarios)) describeScenario(name, scenario)
