// The payload of configuration entries, which stays in logs and snapshots.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeConfiguration, encodeConfiguration, isManaged } from '../../../src/server/raft/configuration.ts'

const voter = '{"id":"n1","peerAddress":"a:1","role":"voter"}'
const decode = (json: string) => decodeConfiguration(Buffer.from(json))

for (const [version, json, managed] of [
  [5, `{"members":[${voter},{"id":"n2~0a1b2c3d","peerAddress":"b:1","role":"joining"}]}`, false],
  [
    7,
    `{"members":[${voter},{"id":"n2","peerAddress":"b:1","role":"standby","lostAtMs":1798224207000}],"maxVoters":7,"departed":[{"id":"n3","role":"learner"}]}`,
    true,
  ],
] as const) {
  test(`a configuration of cluster version ${version} keeps all its fields`, () => {
    assert.equal(Buffer.from(encodeConfiguration(decode(json))).toString(), json)
    assert.equal(isManaged(decode(json)), managed)
  })
}

test('a configuration with an impossible field is refused', () => {
  for (const json of [
    `{"members":[${voter}],"maxVoters":4}`,
    `{"members":[${voter}],"departed":[null]}`,
    `{"members":[${voter}],"departed":"n2"}`,
    '{"members":[{"id":"n1","peerAddress":"a:1","role":"standby","lostAtMs":1e300}]}',
  ])
    assert.throws(() => decode(json), /does not hold a list of members/, json)
})
