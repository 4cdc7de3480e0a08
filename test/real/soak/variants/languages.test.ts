// The costly scenarios, for the clients that real/slow/languages/ leaves out.

import { go, pythons, pythonThreads } from '../../../tools/languages/languages.ts'
import { random } from '../../../tools/languages/scenarios/random.ts'
import { manyFailures } from '../../../tools/languages/scenarios/retention.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

runScenarios(pythonThreads, random)
for (const language of [...pythons, go]) runScenarios(language, manyFailures)
