import { pythons } from '../languages.ts'
import { onTime } from '../scenarios/on-time.ts'
import { sharing } from '../scenarios/sharing.ts'
import { runScenarios } from '../scene.ts'

for (const python of pythons) runScenarios(python, { ...onTime, ...sharing })
