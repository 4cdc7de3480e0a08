// A node of release 0.12 does not name its socket file, so a client of this checkout cannot rule out a proxy.

import { join } from 'node:path'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { go, pythons, typescript } from '../../../tools/languages/languages.ts'
import { runScenarios, type Scenarios } from '../../../tools/languages/scene.ts'
import { programOf, whyNoOldRelease } from '../../../tools/upgrades/releases.ts'

const scenarios: Scenarios = {
  async 'a client pings a node of release 0.12 over a unix socket'(s) {
    const url = `unix:${join(await temporaryDirectory(s.t), 'api.sock')}`
    await s.startCluster({ size: 1, env: () => ({ API_LISTEN: url }), program: await programOf('old') })
    const first = await s.start({ url })
    await s.lock().next()
    // Without pings, a paused process would keep its lock indefinitely.
    first.signal('SIGSTOP')
    await s.start({ url })
    await s.lock().next()
  },
}

// Both clients for Python have the same session.
for (const language of [typescript, ...pythons.slice(0, 1), go])
  runScenarios({ ...language, whyNot: () => whyNoOldRelease || language.whyNot() }, scenarios)
