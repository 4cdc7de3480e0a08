import { pythonAsyncio, pythonThreads } from '../../../tools/languages/languages.ts'
import { quick } from '../../../tools/languages/scenarios/quick.ts'
import { random } from '../../../tools/languages/scenarios/random.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

runScenarios(pythonThreads, quick)
runScenarios(pythonAsyncio, { ...random, ...quick })
