// The planner sees digests instead of secrets, and must still come to the same plans.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { founded, refuses, succeeds } from '../model/founded.ts'
import { Site } from '../model/site.ts'
import { Wire } from '../model/wire.ts'

const url = 'https://app/hush-path?hush-query'

test('digests lead to the same plans and the same secrets as the secrets themselves', async () => {
  const [plain, hidden] = [await founded(), await founded()]
  hidden.wire = new Wire()
  const days: readonly ((site: Site) => Promise<unknown>)[] = [
    (site) => succeeds(site, { rotate: 'secret' }),
    (site) => succeeds(site, { rotate: 'application' }),
    (site) => refuses(site, /systemctl restart/, { retire: 'application' }),
    (site) => {
      site.replace('n3')
      site.draft.certificates = 1
      site.draft.afterBackup = 'hush-script "$&" <hidden:x>'
      return succeeds(site)
    },
    (site) => succeeds(site, { verb: 'restore' }),
  ]
  const stateOf = ({ outcomes, world }: Site) => [
    outcomes,
    world.machines.map((each) => [each.secrets, each.handedToken]),
  ]
  for (const day of days) {
    for (const site of [plain, hidden]) await day(site)
    assert.deepEqual(stateOf(hidden), stateOf(plain))
  }
})

test('no secret travels through a sudo that logs, until the operator allows it', async () => {
  const site = new Site()
  site.add(3)
  site.draft.settings = { APP_WEBHOOK_URL: url }
  site.draft.afterBackup = 'hush-script'
  await succeeds(site, { new: true })
  const wire = new Wire()
  site.logged = ['n1', 'n2', 'n3']
  site.wire = wire
  assert.equal((await site.run()).output.trim(), 'Nothing to do.')
  assert.doesNotMatch(wire.log, /hush/)
  site.draft.settings.APP_WEBHOOK_URL = `${url}2`
  const { output } = await succeeds(site, { dryRun: true })
  assert.match(output, /APP_WEBHOOK_URL: https:\/\/app\/\*\*\*.*would refuse.*sudo LOGS/s)
  assert.doesNotMatch(wire.log, /hush/)
  await refuses(site, /(sudo LOGS on n\d\n){3}.*--allow-sudo-log\.\nNothing was changed\.$/)
  assert.doesNotMatch(wire.log, /hush/)
  await succeeds(site, { allowSudoLog: true })
  assert.equal(site.machine('n2').settings.APP_WEBHOOK_URL, `${url}2`)

  site.disown()
  site.draft.settings = {}
  await refuses(site, /APP_WEBHOOK_URL: +# copy it from/)
})
