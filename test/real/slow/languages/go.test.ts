import { go } from '../../../tools/languages/languages.ts'
import { quick } from '../../../tools/languages/scenarios/quick.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

runScenarios(go, quick)
