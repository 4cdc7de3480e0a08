// What the status says between the first machine of a restore and the last.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { forService } from '../../../../../src/server/base/service-advice.ts'
import { serviceName } from '../../../../../src/server/config/service-manager.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { member, nodeStatus, settings } from '../../../../tools/statuses.ts'

const three = ['n1', 'n2', 'n3']
const cases: readonly [when: string, members: string[], named: string[], founders: string[], missing: string | null][] =
  [
    ['a restored node runs alone', ['n1'], three, ['n1'], 'n2 and n3'],
    ['one of two machines has joined it', ['n1', 'n2'], three, ['n1'], 'n3'],
    ['three of four machines are members', three, [...three, 'n4'], ['n1'], null],
    ['a founder was removed', ['n1', 'n2'], three, three, null],
    ['MEMBERS names only the members', ['n1', 'n2'], ['n1', 'n2'], ['n1'], null],
  ]
for (const [when, ids, named, founders, missing] of cases) {
  test(`members-missing ${missing === null ? 'is silent' : 'warns'} when ${when}`, () => {
    const status = nodeStatus({ members: ids.map((id) => member(id)) })
    const found = findProblems(status, { ...settings, machines: { named, founders } })
    const shown = found.filter(({ name }) => name === 'members-missing')
    assert.deepEqual(
      shown.map(({ severity, fails, what }) => [severity, fails, what.split(',')[0]]),
      missing === null ? [] : [['warning', [], `MEMBERS names ${missing}`]],
    )
  })
}

test('the problems of a service name the commands of the installer', () => {
  const service = serviceName({ SETTINGS_FILE: '/etc/raft-sidecar/orders.env' })
  const found = { id: 'n2', peerAddress: 'n2:4000', digest: 'b2', after: { index: 9, term: 9 }, voters: 1 }
  const otherCluster = {
    ...found,
    configurationIndex: 9,
    hasQuorum: true,
    continues: 'there',
    isRestore: true,
    isNewerState: false,
  } as const
  const [problem] = findProblems(nodeStatus({ leader: null, otherCluster }), { ...settings, service })
  assert.deepEqual(problem?.next?.match(/`.*?`/g), [
    '`raft-sidecar-install orders --rejoin`',
    '`raft-sidecar reset --list --instance orders`',
    '`raft-sidecar-install orders --recover old-TIME`',
  ])
})

test('only the commands that the installer can run change, and only for a service', () => {
  const others = '`raft-sidecar status`, `raft-sidecar recover DIRECTORY`'
  const advice = `\`raft-sidecar recover --accept-loss\`, \`raft-sidecar restore\`, ${others}`
  assert.equal(
    forService(advice, 'a'),
    `\`raft-sidecar-install a --recover --accept-loss\`, \`raft-sidecar-install a --restore\`, ${others}`,
  )
  for (const given of [{}, { SETTINGS_FILE: '/home/ann/orders.env' }])
    assert.equal(forService(advice, serviceName(given)), advice)
})
