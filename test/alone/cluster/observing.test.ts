// What `cluster` finds in a data directory without a metafile. `npm run test:systemd` covers those of real nodes.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { inspectFiles } from '../../../src/cli/cluster/observe/data.ts'
import type { ServiceReport, Sightings } from '../../../src/cli/cluster/observe/report.ts'
import type { ClusterOutline } from '../../../src/cli/cluster/read-file.ts'
import { diagnoses } from '../../../src/cli/cluster/status.ts'
import { replacingName } from '../../../src/server/storage/directory/judge-directory.ts'
import { temporaryDirectory } from '../../tools/apps/temporary-directory.ts'
import { founded } from './model/founded.ts'
import type { Machine } from './model/machine.ts'
import { reportOf } from './model/report.ts'

test('a missing or empty directory has no data, but a half-replaced or unreadable one does not pass for empty', async (t) => {
  const directory = await temporaryDirectory(t)
  const found = async (path: string) => (await inspectFiles(path)).files
  assert.deepEqual([await found(join(directory, 'missing')), await found(directory)], ['none', 'none'])
  const file = join(directory, replacingName)
  await writeFile(file, '')
  assert.deepEqual([await found(directory), await found(file)], ['half-replaced', 'unreadable'])
})

test('`cluster status` calls unknown what no machine has confirmed, and then advises no recovery', async () => {
  const site = await founded()
  for (const machine of site.world.machines) machine.stop()
  assert.match(site.status(), /ACCEPTS NO WRITES.*cluster recover/s)
  const refused = { error: 'Permission denied.', answers: true }
  site.mistake.sees = (seen) => ('report' in seen && seen.report.data?.owner === 'n1' ? seen : refused)
  assert.doesNotMatch(site.status(), /recover/)
  site.mistake.sees = () => ({ error: 'The login has not ended.', answers: false })
  assert.match(site.status(), /^The state of cluster orders is UNKNOWN/)
  assert.doesNotMatch(site.status(), /NO WRITES|recover/)
})

test('`cluster status` shows the time of the last backup, also while the node is stopped', async () => {
  const site = await founded()
  site.machine('n2').stop()
  assert.match(site.status(), /LAST BACKUP\n.*\nn2 .* stopped .* 2030-01-01T08:00:00Z\n/)
})

test('`cluster status` shows every problem of every machine that answers, and each text once', async () => {
  const { world } = await founded()
  const [lost, copy] = [
    { name: 'member-unreachable', text: 'n3 is unreachable.' },
    { name: 'backup-failed', text: 'The last copy has failed.' },
  ]
  const report = reportOf(world, world.machines[0] as Machine, { readsOld: false, dials: null })
  const shownFor = (n1: Partial<ServiceReport>, n2: Partial<ServiceReport>) => {
    const seen: Sightings = new Map([
      ['n1', { report: { ...report, diagnosis: lost.text, ...n1 } }],
      ['n2', { report: { ...report, diagnosis: lost.text, ...n2 } }],
      ['n3', { error: 'No route to host.', answers: false }],
    ])
    const machines = [...seen.keys()].map((id) => ({ id, ssh: id, isRemoved: false }))
    return diagnoses({ name: 'orders', machines } as unknown as ClusterOutline, seen).split('\n')
  }
  assert.deepEqual(shownFor({ problems: [lost] }, { problems: [lost, copy], backups: 'failed' }), [
    'n1, n2: n3 is unreachable.',
    'n2: The last copy has failed.',
    'n3: No route to host.',
  ])
  assert.equal(shownFor({}, { problems: [lost], backups: 'failed' }).length, 2)
  // A stopped node lists no problems.
  assert.match(
    String(shownFor({}, { backups: 'failed', node: null })[1]),
    /^n2: The last hourly backup or its copy has failed/,
  )
})

test('the equal problem of several listeners appears once, unless a machine cannot report its own', async () => {
  const { world } = await founded()
  const report = reportOf(world, world.machines[0] as Machine, { readsOld: false, dials: null })
  const ids = ['n1', 'n2', 'n3']
  const reportBy = (own: string) => {
    const others = ids.filter((id) => id !== own)
    const problems = [
      { name: 'listener-failing', text: 'The listener is at 8.' },
      ...others.map((member) => ({ name: 'listener-failing', text: `The listener of ${member} is at 8.`, member })),
    ]
    return { report: { ...report, diagnosis: problems[0].text, problems } }
  }
  const seen = new Map(ids.map((id) => [id, reportBy(id)]))
  const outline = { name: 'orders', machines: ids.map((id) => ({ id, ssh: id, isRemoved: false })) }
  assert.equal(diagnoses(outline, seen), 'n1, n2, n3: The listener is at 8.')
  seen.delete('n3')
  assert.equal(diagnoses(outline, seen), 'n1, n2: The listener is at 8.\nn1, n2: The listener of n3 is at 8.')
})
