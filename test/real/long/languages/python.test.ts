import { orInSoak } from '../../../tools/variants.ts'
import { pythons, pythonThreads } from '../../../tools/languages/languages.ts'
import { outages } from '../../../tools/languages/scenarios/outages.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

for (const python of orInSoak([pythonThreads], pythons)) runScenarios(python, outages)
