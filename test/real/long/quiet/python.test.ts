import { pythonAsyncio, pythons } from '../../../tools/languages/languages.ts'
import { onTime } from '../../../tools/languages/scenarios/on-time.ts'
import { sharing } from '../../../tools/languages/scenarios/sharing.ts'
import { stoppedProxies } from '../../../tools/languages/scenarios/stopped-proxies.ts'
import { runScenarios } from '../../../tools/languages/scene.ts'
import { orInSoak } from '../../../tools/variants.ts'

for (const python of pythons) runScenarios(python, { ...onTime, ...sharing })
for (const python of orInSoak([pythonAsyncio], pythons)) runScenarios(python, stoppedProxies)
