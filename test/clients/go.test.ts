import { go } from './languages.ts'
import { quick } from './scenarios/quick.ts'
import { runScenarios } from './scene.ts'

runScenarios(go, quick)
