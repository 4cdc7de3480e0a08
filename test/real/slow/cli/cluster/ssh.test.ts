// The remote shell and its lock. A script stands in for `ssh`, and gives each host its own /run and /var/cache.
// `npm run test:systemd` uses the real ssh and sudo.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { until } from '../../../../../scripts/harness/until.ts'
import { showClusterSecret } from '../../../../../src/cli/cluster/commands.ts'
import { type Deb, debFacts } from '../../../../../src/cli/cluster/deb.ts'
import type { ServiceReport } from '../../../../../src/cli/cluster/observe/report.ts'
import type { MachineAction } from '../../../../../src/cli/cluster/plan/plan.ts'
import { RemoteMachines } from '../../../../../src/cli/cluster/remote.ts'
import { debHome } from '../../../../../src/cli/cluster/service.ts'
import { SshSession, shellWord } from '../../../../../src/cli/cluster/ssh.ts'
import type { CliEnvironment } from '../../../../../src/cli/environment.ts'
import { temporaryDirectory } from '../../../../tools/apps/temporary-directory.ts'

const skip = spawnSync('unshare', ['-rm', 'true']).status !== 0 && 'needs user namespaces'

const ssh = `#!/bin/sh
options=$*
unset SUDO_USER
cd "\${0%/*}"
while [ "$1" != -- ]; do shift; done
case $options in
  '-G -- jump'*) echo proxyjump bastion; exit ;;
  -G*) exit ;;
esac
echo Authorised use only >&2
case $2 in
  off) printf 'channel 0: open failed: No route to host\\r\\nstdio forwarding failed\\r\\n' >&2; exit 255 ;;
  unknown) echo 'Host key verification failed.' >&2; exit 255 ;;
  password) echo 'sudo: a password is required' >&2; exit 1 ;;
  shared*) # The master of a shared connection keeps the pipes, and outlives ssh.
    exec 3<&0
    tail -f --pid=$PPID ssh <&3 3>&1 >/dev/null &
    [ $2 = shared-ends ] && exit 255
    [ $2 = shared-freezes ] && echo '@raft-sidecar 0'
    wait ;;
  jump*) case $options in
    *BatchMode*) echo $2 >>ended; [ "$SSH_ASKPASS_REQUIRE" = force ] && "$SSH_ASKPASS" 'Enter passphrase:'; echo "$2 at once" >>questions ;;
    *) echo "$2 asks" >>questions; sleep 0.2; echo "$2 has its answer" >>questions ;;
    esac ;;
  logged*) export SUDO_USER=no-such-user; mkfifo $$.in $$.out; exec 3<&0
    tee -a $2.log <&3 >$$.in &
    while IFS= read -r line; do echo "$line" >>$2.log; echo "$line"; done <$$.out &
    exec <$$.in >$$.out ;;
  watched) mkfifo errors; tee signs <errors >&2 & exec 2>errors ;;
esac
printf 'Welcome, without a line break'
mkdir -p "$2" "$2.run"
exec unshare -rm sh -c 'mount --bind "$0" /var/cache && mount --bind "$0.run" /run && exec sh' "$2"
`

async function fakeSsh(t: TestContext): Promise<string> {
  const directory = await temporaryDirectory(t)
  writeFileSync(join(directory, 'ssh'), ssh, { mode: 0o755 })
  const { PATH } = process.env
  process.env.PATH = `${directory}:${PATH}`
  t.after(() => Object.assign(process.env, { PATH }))
  return directory
}

async function connect(t: TestContext, hosts: readonly string[], packages: Map<string, Deb> | null = null) {
  const said: string[] = []
  const machines = new RemoteMachines({
    outline: {
      name: 'orders',
      machines: hosts.map((ssh, at) => ({ id: `n${at + 1}`, ssh, isRemoved: false })),
      readPackage: assert.fail,
      readRest: assert.fail,
    },
    packages,
    inspection: { readsOld: false, dials: null },
    backup: null,
    hasTerminal: false,
    say: (line) => said.push(line),
  })
  t.after(() => machines.close())
  await machines.connect()
  return { machines, said }
}

describe('a session', { skip }, () => {
  it('passes text and files unchanged, and deletes its uploads at its end', async (t) => {
    const directory = await fakeSsh(t)
    const session = await SshSession.open('a', false)
    t.after(() => session.close())
    const text = `'"$(id)" \`id\` \\ ü\n@raft-sidecar 0\n%s`
    assert.equal(await session.run(`cat; printf %s ${shellWord(text)}`), text)
    await assert.rejects(session.run('echo cause >&2; false; echo later'), { message: 'cause' })
    const bytes = randomBytes(700_000)
    writeFileSync(join(directory, 'file'), bytes)
    await session.upload(join(directory, 'file'), "backup/it's $a b")
    const digest = createHash('sha256').update(bytes).digest('hex')
    assert.equal(await session.run('cd $uploads/backup; sha256sum *'), `${digest}  it's $a b`)
    await session.close()
    assert.deepEqual(readdirSync(join(directory, 'a')), [])
  })

  it('ends when a block of an upload cannot be saved', async (t) => {
    const file = join(await fakeSsh(t), 'file')
    writeFileSync(file, randomBytes(700_000))
    const session = await SshSession.open('a', false)
    t.after(() => session.close())
    await session.run('mount -t tmpfs -o size=300k tmpfs /var/cache')
    await assert.rejects(session.upload(file, 'file'), /No space left/)
  })

  it('names the cause of a failed login, and whether the machine is on', async (t) => {
    await fakeSsh(t)
    await assert.rejects(SshSession.open('off', false), { message: /^channel.*No route to host/, answers: false })
    await assert.rejects(SshSession.open('unknown', false), { message: /^Host key/, answers: true, needsPerson: true })
    await assert.rejects(SshSession.open('password', false), { message: /sudo without a password/, answers: true })
  })

  it('lets the questions of a jump host come one at a time, and ends only one login there', async (t) => {
    const directory = await fakeSsh(t)
    await connect(t, ['a', 'jump1', 'jump2'])
    const expected = 'jump1 asks\njump1 has its answer\njump2 asks\njump2 has its answer\n'
    assert.equal(readFileSync(join(directory, 'questions'), 'utf8'), expected)
    assert.equal(readFileSync(join(directory, 'ended'), 'utf8'), 'jump1\n')
  })

  it('gives up a login, although a shared connection keeps the pipes open', async (t) => {
    await fakeSsh(t)
    await assert.rejects(SshSession.open('shared-ends', false), { answers: false })
    t.mock.timers.enable({ apis: ['setTimeout'] })
    for (const mayAsk of [false, true]) {
      const login = SshSession.open('shared', mayAsk)
      t.mock.timers.tick(180_000)
      await assert.rejects(login, { message: /^The login has not ended/, answers: false })
    }
  })

  it('gives up a step or an upload when the machine freezes', async (t) => {
    const file = join(await fakeSsh(t), 'file')
    writeFileSync(file, Buffer.alloc(4_000_000))
    t.mock.timers.enable({ apis: ['setInterval'] })
    for (const isUpload of [false, true]) {
      const session = await SshSession.open('shared-freezes', false)
      // The machine freezes after it has created the file.
      if (isUpload) t.mock.method(session, 'run', async () => '', { times: 1 })
      const work = isUpload ? session.upload(file, 'file') : session.run('true')
      for (let turn = 0; turn < 1000; turn++) await nextTurn()
      t.mock.timers.tick(45_000)
      await assert.rejects(work, { message: 'The machine has stopped answering.', answers: false })
      await session.close()
    }
  })

  it('waits for a long step while the machine gives signs of life, unless the step has a limit', async (t) => {
    const directory = await fakeSsh(t)
    t.mock.timers.enable({ apis: ['setInterval'] })
    const session = await SshSession.open('watched', false)
    t.after(() => session.close())
    const step = session.run('until [ -e /run/go ]; do sleep 0.2; done; echo done')
    const signs = () => (existsSync(join(directory, 'signs')) ? readFileSync(join(directory, 'signs')).length : 0)
    t.mock.timers.tick(35_000)
    const before = signs()
    await until(() => signs() > before + 1)
    t.mock.timers.tick(35_000)
    writeFileSync(join(directory, 'watched.run/go'), '')
    assert.equal(await step, 'done')
    await assert.rejects(session.run('sleep 2', 0.1), /has not reported within/)
  })

  it('holds the lock until it ends, and a second command names the holder', async (t) => {
    await fakeSsh(t)
    const [first, second] = [await connect(t, ['a', 'b']), await connect(t, ['off', 'b'])]
    await first.machines.lock('first@laptop')
    const locking = second.machines.lock('second@laptop').then(() => second.said.push('locked'))
    await until(() => second.said.length > 0)
    assert.deepEqual(second.said, ['Waiting for the lock of first@laptop for n2.'])
    await first.machines.close()
    await locking
  })

  it('notices that two entries name one machine', async (t) => {
    await fakeSsh(t)
    await assert.rejects((await connect(t, ['a', 'a'])).machines.lock('me'), /n1 and n2 are the same machine/)
  })
})

const processor = spawnSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).stdout?.trim()

it('a package for another processor is not uploaded', { skip: skip || (!processor && 'needs dpkg') }, async (t) => {
  const directory = await fakeSsh(t)
  mkdirSync(join(directory, 'a.run/systemd/system'), { recursive: true })
  const deb = { ...debFacts('Architecture: s390x\nCluster-Version: 14', 'files'), path: '/missing/orders.deb' }
  const { machines } = await connect(t, ['a'], new Map([['n1', deb]]))
  assert.deepEqual((await machines.observe()).get('n1'), {
    answers: true,
    error: `Its processor is ${processor}, but orders.deb is for s390x. Name a \`package\` for ${processor}.`,
  })
})

/** Reports /run/report, with all its secrets, and saves each other request. */
const agent = `#!/bin/sh
request=$(cat)
case $request in *'"report"'*) cat /run/report ;; *) printf %s "$request" >/run/request; echo null ;; esac
`

it('only the secrets that a step needs travel', { skip: skip || (!processor && 'needs dpkg') }, async (t) => {
  const directory = await fakeSsh(t)
  const at = (path: string) => join(directory, path)
  for (const path of ['logged.run/systemd/system', 'deb/DEBIAN', `deb${debHome}/bin`, `deb${debHome}/runtime`])
    mkdirSync(at(path), { recursive: true, mode: 0o755 })
  const control = `Package: raft-sidecar\nVersion: 1\nArchitecture: ${processor}\nCluster-Version: 14\n`
  writeFileSync(at('deb/DEBIAN/control'), control)
  writeFileSync(at('deb/DEBIAN/md5sums'), '')
  writeFileSync(at(`deb${debHome}/bin/raft-sidecar`), agent, { mode: 0o755 })
  symlinkSync(process.execPath, at(`deb${debHome}/runtime/node`))
  assert.equal(spawnSync('dpkg-deb', ['-Zgzip', '--build', at('deb'), at('agent.deb')]).status, 0)
  const key = '-----BEGIN PRIVATE KEY-----\nhush-beside\n-----END PRIVATE KEY-----'
  const original = {
    settings: { ZONE: 'a', TZ: 'UTC', APP_WEBHOOK_URL: 'https://app:8/hush-path?hush-query', AWS_KEY: 'hush-aws' },
    secrets: {
      peer: ['hush-peer'],
      app: ['hush-app'],
      tokens: [{ name: 'root', role: 'operator', token: 'hush-root' }],
      singleToken: 'hush-single',
      files: { TLS_CERT: `public\n${key}`, TLS_CA: 'public', TLS_KEY: 'hush-key', APP_HEADERS_FILE: 'hush-header' },
    },
    handedToken: 'hush-root',
    applications: [{ unit: 'app.service', secrets: ['hush-earlier'] }],
    afterBackup: 'hush-script',
    data: null,
    old: [],
  }
  const save = (report: unknown) => writeFileSync(at('logged.run/report'), `${JSON.stringify(report)}\n`)
  save(original)
  const deb = { ...debFacts(control, 'files'), path: at('agent.deb') }
  const { machines } = await connect(t, ['logged'], new Map([['n1', deb]]))
  const look = async () => (await machines.observe()).get('n1') as { report: ServiceReport }
  const travelled = (host = 'logged') => {
    const log = readFileSync(at(`${host}.log`), 'latin1')
    const answers = [...log.matchAll(/@raft-sidecar \d+ ([\w+/=]+)/g)].map((each) => atob(String(each[1])))
    return [...new Set([log, ...answers].join().match(/hush-\w+/g))]
  }

  const { report } = await look()
  assert.match(String(report.settings.APP_WEBHOOK_URL), /^https:\/\/app:8\/<hidden:\w+>\?<hidden:\w+>$/)
  assert.deepEqual([report.settings.ZONE, report.settings.TZ, report.secrets.files.TLS_CA], ['a', 'UTC', 'public'])
  assert.equal(report.handedToken, report.secrets.tokens[0]?.token)
  assert.match((await machines.sudoLogs(['n1'])).join(), /^n1: Cannot find out .* of no-such-user/)
  const source = { kind: 'recover', old: null, without: [], isUndo: false } as const
  await machines.tryOut({ on: 'n1', source, settings: { APP_WEBHOOK_URL: 'https://app/hush-trial' } })
  const step = { on: 'n1', what: '', action: { type: 'hand-over', token: String(report.handedToken) } } as const
  await assert.rejects(machines.carryOut(step), /secret/, 'a placeholder has left')
  assert.deepEqual(travelled(), [])

  await machines.fetchSecrets(step)
  await machines.carryOut(step)
  assert.equal(JSON.parse(readFileSync(at('logged.run/request'), 'utf8')).token, 'hush-root')
  assert.deepEqual(travelled(), ['hush-root'])

  // The agent of the previous release needs this field to restart its node safely.
  await machines.carryOut({ ...step, action: { type: 'set-up', setup: { package: deb } } as MachineAction })
  assert.equal(JSON.parse(readFileSync(at('logged.run/request'), 'utf8')).setup.package.hasAgent, true)

  const file = at('cluster.yaml')
  writeFileSync(file, 'name: orders\npackage: agent.deb\nmachines:\n  n1: { ssh: logged-too }\n')
  mkdirSync(at('logged-too.run/systemd/system'), { recursive: true })
  writeFileSync(at('logged-too.run/report'), JSON.stringify(original))
  const terminal = { confirm: async () => true, makeOutputPrivate() {} } as unknown as CliEnvironment
  const showSecret = (allowSudoLog: boolean) => showClusterSecret({ file, allowSudoLog }, terminal, 'secret')
  await assert.rejects(showSecret(false), /Defaults:no-such-user !log_input.*--allow-sudo-log/s)
  assert.deepEqual(travelled('logged-too'), [])
  assert.deepEqual([await showSecret(true), travelled('logged-too')], [{ text: 'hush-peer' }, ['hush-peer']])

  save({ ...original, afterBackup: 'hush-changed' })
  await assert.rejects(machines.fetchSecrets(report.afterBackup), /has changed/)
  save(original)
  assert.deepEqual(await machines.fetchSecrets(report), original)
  writeFileSync(at('logged.run/report'), '{"hush-broken')
  assert.deepEqual(await look(), { error: 'Cannot hide the secrets in the report of its agent.', answers: true })
})
