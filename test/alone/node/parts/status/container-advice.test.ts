// In a container, the status advises no command of systemd.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import { forContainer } from '../../../../../src/server/base/service-advice.ts'
import { containerEngine } from '../../../../../src/server/config/service-manager.ts'

test('the variables of the engine choose the command', () => {
  const advice = "On its machine, run `systemctl status 'raft-sidecar@*'`."
  const places = [{}, { container: 'oci' }, { container: 'oci', KUBERNETES_SERVICE_HOST: '10.96.0.1' }]
  assert.deepEqual(
    places.map((env) => forContainer(advice, containerEngine(env))),
    [advice, 'On its machine, run `docker ps --all`.', 'Run `kubectl get pods`.'],
  )
})

test('each command of systemd in a problem has a form for containers', () => {
  const folder = new URL('../../../../../src/server/node/status/problems/', import.meta.url)
  const source = readdirSync(folder).map((name) => readFileSync(new URL(name, folder), 'utf8'))
  const lines = source.join('').match(/.*(system|journal)ctl.*/g) ?? assert.fail('No problem names such a command')
  for (const line of lines) assert.doesNotMatch(forContainer(line.replaceAll('\\`', '`'), 'docker'), /ctl/)
})
