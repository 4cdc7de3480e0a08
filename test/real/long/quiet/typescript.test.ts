import { typescript } from '../../../tools/languages/languages.ts'
import { onTime } from '../../../tools/languages/scenarios/on-time.ts'
import { sharing } from '../../../tools/languages/scenarios/sharing.ts'
import { stoppedProxies } from '../../../tools/languages/scenarios/stopped-proxies.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'

runScenarios(typescript, { ...onTime, ...sharing })
runScenarios(typescript, stoppedProxies)
