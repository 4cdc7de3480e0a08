import { go } from '../../../tools/languages/languages.ts'
import { onTime } from '../../../tools/languages/scenarios/on-time.ts'
import { sharing } from '../../../tools/languages/scenarios/sharing.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

runScenarios(go, { ...onTime, ...sharing })
