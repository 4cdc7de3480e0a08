// docs/examples/copy-to-bucket.sh and docs/examples/fetch-from-bucket.sh, with real nodes and a real S3 server.
// Each test continues the last.

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, symlink, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { namesIn, ready, run as runOn, succeed } from '../../../../tools/cluster/backup-operator.ts'
import { copyToBucketWith, fetchFromBucket, seaweedProgram, startBucket } from '../../../../tools/cluster/bucket.ts'

const run = promisify(execFile)
const pathOf = (tool: string) => spawnSync('sh', ['-c', `command -v ${tool}`], { encoding: 'utf8' }).stdout.trim()
const hasTools = existsSync(seaweedProgram) && ['age', 'rclone', 'busybox', 'ss'].every(pathOf)
const skip = !hasTools && 'needs age, rclone, busybox, ss and SeaweedFS'

/** The failure ends with a line that matches, because `status` shows only that line. */
async function failsWith(script: Promise<unknown>, cause: RegExp): Promise<void> {
  await assert.rejects(script, ({ stderr }: { stderr: string }) => {
    assert.match(String(stderr.trimEnd().split('\n').at(-1)), cause)
    return true
  })
}

test('copies in a bucket', { skip }, async (t) => {
  const bucket = await startBucket()
  t.after(bucket.close)
  const cluster = await ClusterProcesses.start({ size: 3 })
  t.after(() => cluster.close())
  for (const { id } of cluster.sidecars) await ready(cluster, id)
  const [n1, n2] = [cluster.get('n1'), cluster.get('n2')]
  const at = (...parts: readonly string[]) => join(cluster.directory, 'my files', ...parts)
  for (const path of ['n1/orders', 'n2/orders', 'mac']) await mkdir(at(path), { recursive: true })
  for (const user of ['machine', 'operator'] as const) await writeFile(at(`${user}.conf`), await bucket.configOf(user))

  async function newKey(name: string): Promise<string> {
    return String(/age1\w+/.exec((await run('age-keygen', ['-o', at(name)])).stderr)?.[0])
  }
  const publicKey = await newKey('backups.key')

  /** As under the units, there is no HOME. The key of the machines may only write. */
  async function copy(directory: string, values: Record<string, string> = {}, variables: Record<string, string> = {}) {
    const script = await copyToBucketWith({ public_key: publicKey, config: at('machine.conf'), ...values })
    return await run('/bin/sh', ['-c', script, 'after-backup', at(directory)], {
      env: { PATH: process.env.PATH, ...variables },
    })
  }

  // As on a Mac, the shell is bash, and the tools are not GNU's.
  for (const tool of ['age', 'rclone', 'cksum']) await symlink(pathOf(tool), at('mac', tool))
  await symlink(pathOf('bash'), at('mac/sh'))
  for (const tool of ['cmp', 'cut', 'head', 'mkdir', 'mv', 'rm', 'sed', 'tr'])
    await symlink(pathOf('busybox'), at('mac', tool))
  function fetchCopies(name: string, directory: string, period = '2d', variables: Record<string, string> = {}) {
    const env = { PATH: at('mac'), HOME: at(), RCLONE_CONFIG: at('operator.conf'), ...variables }
    const words = [fetchFromBucket, `copies:my-bucket/${name}`, 'backups.key', directory, period]
    return run('sh', words, { cwd: at(), env })
  }

  const acknowledged: string[] = []
  async function write(): Promise<void> {
    const key = `order/${acknowledged.length}`
    await succeed(n1, 'set', key, `confidential ${key}`)
    acknowledged.push(key)
  }
  const backUp = (id: string) => succeed(cluster.get(id), 'snapshot', at(id, 'orders'), '--keep', '48', '--with-log')
  const saveLog = (id: string) => succeed(cluster.get(id), 'snapshot', at(id, 'orders'), '--log-only')

  await t.test('two machines copy their backups and their log while a client writes', async () => {
    let isWriting = true
    const writing = (async () => {
      while (isWriting) await write()
    })()
    try {
      for (const save of [backUp, backUp, saveLog]) {
        const count = acknowledged.length
        await until('more writes', () => acknowledged.length > count + 5)
        for (const id of ['n1', 'n2']) await save(id)
        await Promise.all([copy('n1/orders'), copy('n2/orders')])
      }
    } finally {
      isWriting = false
      await writing
    }
    const objects = await bucket.objects()
    const contents = (await bucket.rclone('cat', 'copies:my-bucket')).toString('latin1')
    assert.equal(objects.filter((object) => object.includes('.snapshot')).length, 4)
    assert.equal(contents.split('age-encryption.org/v1\n').length - 1, objects.length)
    assert.doesNotMatch(contents, /confidential/)
  })

  await t.test('a run with nothing new makes no request', async () => {
    const { requests } = bucket.traffic
    assert.ok(requests > 0)
    await copy('n1/orders')
    assert.equal(bucket.traffic.requests, requests)
  })

  await t.test('an interrupted upload leaves no object, and the next run sends the file', async () => {
    await write()
    await saveLog('n2')
    const before = await bucket.objects()
    bucket.traffic.cutsUploadsOf = /\.log/
    await failsWith(copy('n2/orders'), /^Cannot send to the bucket my-bucket: (?!.*Signature).*(EOF|reset|closed)/)
    bucket.traffic.cutsUploadsOf = null
    assert.deepEqual(await bucket.objects(), before)
    await copy('n2/orders')
    assert.equal((await bucket.objects()).length, before.length + 1)
  })

  await t.test('a restore refuses to end before a file that the fetch could not decrypt', async () => {
    await bucket.rclone('copy', 'copies:my-bucket/orders', 'copies:my-bucket/damaged')
    const last = (await namesIn(at('n2/orders'), '.log')).at(-1)
    const object = (await bucket.objects()).find((name) => name.startsWith('damaged/') && name.includes(String(last)))
    await bucket.rclone('copyto', at('operator.conf'), `copies:my-bucket/${object}`)
    await failsWith(fetchCopies('damaged', 'damaged'), /^Cannot decrypt 1 of/)
    const { exitCode, stderr } = await runOn(
      { ...n1, env: { ...n1.env, DATA_DIR: at('data') } },
      'restore',
      at('damaged'),
      '--dry-run',
    )
    assert.deepEqual([exitCode, stderr.includes(String(last))], [65, true], stderr)
  })

  await t.test('after the loss of all data, the bucket alone restores every write before the last copy', async () => {
    for (const { id, dataDir } of cluster.sidecars) {
      await cluster.kill(id)
      await rm(dataDir, { recursive: true })
    }
    for (const { id } of [n1, n2]) await rm(at(id), { recursive: true })
    await fetchCopies('orders', 'the copies')
    await succeed(n1, 'restore', at('the copies'))
    cluster.start('n1')
    await ready(cluster, 'n1')
    const client = createClient({ url: n1.apiUrl })
    for (const key of acknowledged) assert.equal((await client.kv.get(key))?.value, `confidential ${key}`)
  })

  // The scripts do not look into the files, so the next tests need no real ones.
  const [backup, log] = ['2030-01-01T08-00-00.000Z.snapshot', '0000000000000001-0000000000000009.log']
  const contentsOf = async (directory: string) =>
    (
      await Promise.all((await namesIn(at(directory), '.log')).map((name) => readFile(at(directory, name), 'utf8')))
    ).sort()
  await mkdir(at('shop'))
  for (const name of [backup, log, `${backup}.part`]) await writeFile(at('shop', name), 'first')

  await t.test('the last line of a failed copy names its cause', async () => {
    await writeFile(at('wrong.conf'), (await bucket.configOf('machine')).replace('machine-secret', 'wrong'))
    await failsWith(copy('shop', { config: at('wrong.conf') }), /^Cannot send .*SignatureDoesNotMatch/)
    await failsWith(copy('shop', { config: at('operator.conf') }), /^Cannot send .*AccessDenied/)
    await failsWith(copy('shop', { config: at('none.conf') }), /none.conf is missing/)
    await failsWith(copy('shop', { public_key: 'age1-mistyped' }), /^Cannot encrypt .*age1-mistyped/)
    await failsWith(copy('shop', {}, { PATH: at('mac') }), /flock is missing/)
    await failsWith(copy('mac'), /has none/)
    assert.doesNotMatch((await bucket.objects()).join(), /shop/)
  })

  await t.test('files of one name all arrive if they differ, and only once if they are equal', async () => {
    await copy('shop')
    for (const [seconds, content] of ['second', 'first'].entries()) {
      await writeFile(at('shop', log), content)
      await utimes(at('shop', log), seconds, seconds)
      await copy('shop')
    }
    for (const _ of ['fetch', 'repeat']) {
      await fetchCopies('shop', 'twins')
      assert.deepEqual(await contentsOf('twins'), ['first', 'second'])
    }
    for (const name of await namesIn(at('twins'), '.log')) assert.ok(name.startsWith(log.slice(0, -3)))
  })

  await t.test('a file that cannot be decrypted fails the fetch, and stays in sight until a key fits', async () => {
    await rm(at('shop', log))
    await writeFile(at('shop/0000000000000009-0000000000000012.log'), 'third')
    await copy('shop', { public_key: await newKey('other.key') })
    const encrypted = async () => (await readdir(at('twins'))).filter((name) => name.endsWith('.age'))
    await failsWith(fetchCopies('shop', 'twins'), /^Cannot decrypt 2 of 6 files/)
    assert.match((await encrypted()).join(), /0000000000000009-0000000000000012\.log/)
    await writeFile(at('backups.key'), await readFile(at('other.key')), { flag: 'a' })
    await fetchCopies('shop', 'twins')
    assert.deepEqual([await encrypted(), await contentsOf('twins')], [[], ['first', 'second', 'third']])
  })

  await t.test('a fetch that finds nothing fails', async () => {
    await failsWith(fetchCopies('shop', 'nothing', '1ms'), /no copies from the last 1ms/)
    await failsWith(fetchCopies('', 'nothing'), /Check that name/)
  })

  async function roundTrip(name: string, variables: Record<string, string> = {}): Promise<void> {
    await mkdir(at(name))
    await writeFile(at(name, backup), name)
    await copy(name, {}, variables)
    await fetchCopies(name, `${name}-fetched`)
    assert.equal(await readFile(at(`${name}-fetched`, backup), 'utf8'), name)
  }

  // From 1.64 on, rclone would read such a file after its upload.
  await t.test('a key that may only write can send a file that rclone counts as large', () =>
    roundTrip('large', { RCLONE_MULTI_THREAD_CUTOFF: '1b', RCLONE_S3_UPLOAD_CUTOFF: '1b' }),
  )

  await t.test('both scripts work with a bucket that encrypts with KMS', async () => {
    bucket.traffic.imitatesKms = true
    await roundTrip('kms').finally(() => (bucket.traffic.imitatesKms = false))
  })

  await t.test('with versioning, a fetch can get the original of an overwritten copy', async () => {
    await bucket.rclone('backend', 'versioning', 'copies:my-bucket', 'Enabled')
    await roundTrip('versions')
    const beforeMs = Math.ceil(Date.now() / 1000) * 1000
    await until('a later second', () => Date.now() > beforeMs + 1000)
    const object = (await bucket.objects()).find((name) => name.startsWith('versions/'))
    await bucket.rclone('copyto', at('operator.conf'), `copies:my-bucket/${object}`)
    await failsWith(fetchCopies('versions', 'overwritten'), /^Cannot decrypt 1 of 1/)
    await fetchCopies('versions', 'originals', '2d', { RCLONE_S3_VERSION_AT: new Date(beforeMs).toISOString() })
    assert.equal(await readFile(at('originals', backup), 'utf8'), 'versions')
  })
})
