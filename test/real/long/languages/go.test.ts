import { go } from '../../../tools/languages/languages.ts'
import { outages } from '../../../tools/languages/scenarios/outages.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

runScenarios(go, outages)
