import { pythons, pythonThreads } from '../../../tools/languages/languages.ts'
import { outages } from '../../../tools/languages/scenarios/outages.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'
import { orInSoak } from '../../../tools/variants.ts'

for (const python of orInSoak([pythonThreads], pythons)) runScenarios(python, outages)
