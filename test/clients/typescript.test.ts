import { typescript } from './languages.ts'
import { quick } from './scenarios/quick.ts'
import { runScenarios } from './scene.ts'

runScenarios(typescript, quick)
