import { pythons } from '../../../tools/languages/languages.ts'
import { outages } from '../../../tools/languages/scenarios/outages.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

for (const python of pythons) runScenarios(python, outages)
