import { go } from '../languages.ts'
import { onTime } from '../scenarios/on-time.ts'
import { sharing } from '../scenarios/sharing.ts'
import { runScenarios } from '../scene.ts'

runScenarios(go, { ...onTime, ...sharing })
