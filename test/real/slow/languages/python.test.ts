import { pythons, pythonThreads } from '../../../tools/languages/languages.ts'
import { quick } from '../../../tools/languages/scenarios/quick.ts'
import { random } from '../../../tools/languages/scenarios/random.ts'
import { manyFailures } from '../../../tools/languages/scenarios/retention.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'
import { isSoak, orInSoak } from '../../../tools/variants.ts'

for (const python of orInSoak([pythonThreads], pythons)) {
  runScenarios(python, orInSoak(quick, { ...random, ...quick }))
  if (isSoak) runScenarios(python, manyFailures)
}
