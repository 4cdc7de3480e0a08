import { typescript } from '../../../tools/languages/languages.ts'
import { quick } from '../../../tools/languages/scenarios/quick.ts'
import { random } from '../../../tools/languages/scenarios/random.ts'
import { manyFailures } from '../../../tools/languages/scenarios/retention.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'
import { isSoak } from '../../../tools/variants.ts'

runScenarios(typescript, { ...random, ...quick })
if (isSoak) runScenarios(typescript, manyFailures)
