import { go } from '../../../tools/languages/languages.ts'
import { quick } from '../../../tools/languages/scenarios/quick.ts'
import { random } from '../../../tools/languages/scenarios/random.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

runScenarios(go, { ...random, ...quick })
