import { pythons } from './languages.ts'
import { quick } from './scenarios/quick.ts'
import { runScenarios } from './scene.ts'

for (const python of pythons) runScenarios(python, quick)
