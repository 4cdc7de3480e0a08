// `npm run test:systemd` runs scripts/install.sh on real machines. This file checks its text and single functions.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { judgeStop } from '../../../../src/cli/commands/safe-to-stop.ts'
import { programFile } from '../../../../src/common/package.ts'
import { readInstance } from '../../../../src/server/config/client-config.ts'
import { newPeerSecret, parsePeerSecrets } from '../../../../src/server/config/config.ts'
import { replacingName } from '../../../../src/server/storage/directory/judge-directory.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { needsLinux } from '../../../tools/platform.ts'
import { fleet, lost, member, statusOf } from '../../../tools/statuses.ts'
import { orInSoak, soakTest } from '../../../tools/variants.ts'
import { yamlOf, yamlToInstall } from '../../systemd/manual.ts'

const script = fileURLToPath(new URL('../../../../scripts/install.sh', import.meta.url))
const onLinux = { skip: needsLinux('the GNU tools') }
const missing = spawnSync('shellcheck', ['--version']).error !== undefined && 'shellcheck is not installed'

it('shellcheck finds nothing in the installer and the other scripts', { skip: missing }, () => {
  const others = [
    'scripts/name-go-module.sh',
    'scripts/package/launcher.sh',
    'scripts/package/prerm.sh',
    'docs/examples/copy-backups.sh',
    'docs/examples/copy-to-bucket.sh',
    'docs/examples/fetch-from-bucket.sh',
    'docs/examples/production/allow-copies.sh',
    'docs/examples/production/deploy.sh',
    '.ci/run',
    '.ci/stages.sh',
  ]
  const { status, stdout } = spawnSync('shellcheck', [script, ...others], { encoding: 'utf8' })
  assert.equal(status, 0, stdout)
})

/** The answer of one of 50 members, of which 30 are lost, and so many of the five voters are down. */
function inFleet(self: number, down: number): string {
  const isDown = (number: number) => number <= 5 && number > 5 - down
  const members = fleet((number) => ({ self: number === self, reachable: !isDown(number), ...(number > 20 && lost) }))
  return JSON.stringify(judgeStop(statusOf({ members })))
}

/**
 * `answer` is that of `status --safe-to-stop` by the current settings. The shell stands in for the process of the
 * service, which has started with another token and address. A request with these gets `asStarted`.
 */
function restart(answer: string, { asStarted = answer, isActive = true } = {}) {
  const program = `const { argv, env } = process
    const isAsStarted = env.CREDENTIALS_DIRECTORY === '/run/credentials/old' && env.API_LISTEN === 'unix:/old' && !env.API_TOKEN
    console.log(argv.includes('--wait') ? 'wait' : argv.includes('--instance') ? env.ANSWER : isAsStarted && env.AS_STARTED)`
  const names = ['fail', 'ask_as_started', 'judge', 'can_stop', 'restart']
  const functions = `eval "$(sed -n '${names.map((name) => `/^${name}()/,/^}/p`).join('; ')}' "$0")"`
  const systemctl = `systemctl() { if [ "$1" = show ]; then echo $$; else ${isActive}; fi; }`
  const operator = 'unset CREDENTIALS_DIRECTORY API_LISTEN; export API_TOKEN=of-the-operator'
  const run = `${functions}; ${systemctl}; ${operator}; start() { echo start; }; sleep() { :; }; restart orders`
  const service = { CREDENTIALS_DIRECTORY: '/run/credentials/old', API_LISTEN: 'unix:/old' }
  const env = {
    PATH: process.env.PATH,
    ...service,
    ANSWER: answer,
    AS_STARTED: asStarted,
    node: process.execPath,
    program: `--eval=${program}`,
  }
  return spawnSync('sh', ['-c', run, script], { encoding: 'utf8', env })
}

const answers: readonly (readonly [title: string, answer: string, steps: string])[] = [
  // It would wait in vain until the other machines have changed, too.
  ['waits for its cluster', '{"error":{"code":"not-founded"}}', 'start\n'],
  ['has no leader', JSON.stringify(judgeStop(statusOf({ leader: null }))), 'start\n'],
  ['is the only voter', JSON.stringify(judgeStop(statusOf({ members: [member('n1')] }))), 'start\nwait\n'],
  ['votes beside many lost members', inFleet(1, 1), 'start\nwait\n'],
  ['stands by while two voters are down', inFleet(6, 2), 'start\nwait\n'],
]
for (const [title, answer, steps] of answers) {
  it(
    `a node that ${title} restarts, ${steps.includes('wait') ? 'and the next one follows when it is ready' : 'and nothing waits for it'}`,
    onLinux,
    () => {
      const { stdout, stderr } = restart(answer)
      assert.deepEqual([stdout, stderr], [steps, ''])
    },
  )
}

it('a voter does not restart while two others are down, however many members stand by', onLinux, () => {
  const { stdout, stderr } = restart(inFleet(1, 2))
  assert.equal(stdout, '')
  assert.match(stderr, /writes would stop: n1 does not reach n4/)
  assert.doesNotMatch(stderr, /lost/)
})

const unauthorized = '{"error":{"code":"unauthorized"}}'
const unreachable = '{"error":{"code":"unreachable"}}'

it('a node whose token or address changes is asked with the settings that it runs with', onLinux, () => {
  assert.equal(restart(unreachable, { asStarted: inFleet(1, 1) }).stdout, 'start\nwait\n')
  const { stdout, stderr } = restart(unauthorized, { asStarted: inFleet(1, 2) })
  assert.equal(stdout, '')
  assert.match(stderr, /writes would stop: n1 does not reach n4/)
})

it('a node that does not answer restarts only if its service does not run', onLinux, () => {
  const { stdout, stderr, status } = restart(unreachable)
  assert.deepEqual([stdout, status], ['', 1])
  assert.match(stderr, /does not say whether the other nodes can do without it/)
  assert.equal(restart(unreachable, { isActive: false }).stdout, 'start\nwait\n')
})

it('an installation needs no hooks, unless the operator adds them', onLinux, () => {
  for (const yaml of [yamlToInstall(), yamlOf('Ansible')]) assert.doesNotMatch(yaml, /APP_URL/)
})

it('only a file that holds its kind of value replaces a credential', onLinux, () => {
  const accepts = (setting: string, content: string) =>
    spawnSync('sh', [
      '-c',
      `eval "$(sed -n '/^is_credential()/,/^}/p' "$0")"; is_credential "$@"`,
      script,
      setting,
      content,
    ]).status === 0
  const secret = newPeerSecret()
  for (const text of [
    secret,
    `\uFEFF${secret}\r`,
    ` ${secret}\r\n${secret} `,
    '\r',
    secret.slice(1),
    `${secret}x`,
    'a b',
  ])
    assert.equal(accepts('PEER_SECRET', text), parsePeerSecrets(text) !== null, JSON.stringify(text))
  const [key, certificate] = ['EC PRIVATE KEY', 'CERTIFICATE'].map((kind) => `-----BEGIN ${kind}-----\r\nAAAA`)
  assert.deepEqual(
    [key, certificate].map((text) => accepts('TLS_KEY', String(text))),
    [true, false],
  )
  assert.deepEqual(
    [key, certificate].map((text) => accepts('TLS_CERT', String(text))),
    [false, true],
  )
  assert.deepEqual(
    ['0123456789abcdef\r', 'short', ' \r'].map((text) => accepts('API_TOKEN', text)),
    [true, false, false],
  )
})

const forAgent = { node: process.execPath, program: programFile }

/** Runs commands that use these functions of the installer. */
function withFunctions(names: readonly string[], commands: string, variables: Readonly<Record<string, string>> = {}) {
  const functions = `eval "$(sed -n '${names.map((name) => `/^${name}()/,/^}/p`).join('; ')}' "$0")"`
  const env = { PATH: process.env.PATH, ...forAgent, ...variables }
  return spawnSync('sh', ['-euc', `${functions}\n${commands}`, script], { encoding: 'utf8', env })
}

it('the installer takes only a Node.js that `engines` accepts', onLinux, () => {
  const variables = { package: join(script, '../..'), program: 'main.js', node: '' }
  const find = (printed: string) =>
    withFunctions(['fail', 'find_node'], 'as_service() { echo "$printed"; }; find_node', { ...variables, printed })
  for (const release of ['26.0.0', '26.15.1', '100.0.0']) assert.equal(find(`v${release}`).status, 0, release)
  for (const release of ['8.17.0', '20.18.1', '25.9.0'])
    assert.match(find(`v${release}`).stderr, new RegExp(`Node.js 26 or later is needed; \\S+ is ${release}`))
})

it('an installation and an upgrade stop before their first change when systemd is older than 247', onLinux, () => {
  const real = ['fail', 'use_name', 'check_systemd', 'check_settings', 'install_units', 'install_instance', 'upgrade']
  const faked =
    'systemctl() { echo "$printed"; }; check_application_urls() { :; }; check_disks() { :; }; find_node() { echo next; exit; }'
  for (const command of ['install_instance shop JOIN=n1:4000', 'upgrade']) {
    const run = (printed: string) => withFunctions(real, `${faked}; ${command}`, { printed, settings: '/nowhere' })
    for (const printed of ['systemd 219\n+PAM', 'systemd 246 (246.6-1ubuntu1)\n+PAM', '']) {
      const { status, stdout, stderr } = run(printed)
      assert.deepEqual([status, stdout], [1, ''])
      assert.match(stderr, /needs systemd 247 or later, and this machine has (2\d\d|an unknown release)\./)
    }
    for (const printed of ['systemd 247 (247.3-7+deb11u5)\n+PAM', 'systemd 258~rc1 (258~rc1-1)'])
      assert.equal(run(printed).stdout, 'next\n')
  }
})

it(
  'a node keeps its secret beside certificates from --keep-secret until it gets certificates again',
  onLinux,
  async (t) => {
    const directory = await temporaryDirectory(t)
    for (const end of ['secret', 'crt', 'key', 'ca']) writeFileSync(join(directory, `shop.${end}`), '')
    const variables = { settings: directory, units: directory, name: 'shop', opens: 'yes' }
    const hasSecret = (given: string) => {
      const commands = `systemctl() { :; }; write_drop_in ${given}; cat "$(drop_in)"`
      const { stdout } = withFunctions(
        ['put', 'credential', 'drop_in', 'keeps_secret', 'write_drop_in'],
        commands,
        variables,
      )
      assert.match(stdout, /LoadCredential=TLS_KEY/)
      assert.doesNotMatch(stdout, /%d/, 'systemd 247 understands every line')
      return stdout.includes('LoadCredential=PEER_SECRET')
    }
    const calls = ['', '--keep-secret TLS_CERT=a', 'ZONE=b', 'TLS_CERT=a', 'ZONE=b']
    assert.deepEqual(calls.map(hasSecret), [false, true, true, false, false])
  },
)

it(
  'an upgrade ties a service to its disks, and no command forgets or uses a disk that is missing',
  onLinux,
  async (t) => {
    const root = realpathSync(await temporaryDirectory(t))
    const disk = join(root, 'disk 100%')
    symlinkSync(disk, join(root, 'link'))
    writeFileSync(join(root, 'shop.env'), `DATA_DIR=${root}/link/shop\n`)
    const real =
      `fail put use_name agent saved_value data_directory disks_file missing_disk disk_lines tie_to_disks record_disks
    check_disks upgrade install_instance replace_data`.split(/\s+/)
    const idle =
      'install_units provide_application_token provide_application_urls restart check_tokens check_application_urls check_settings check_release check_systemd find_node'
    const faked = `${idle.replace(/\w+/g, '$&() { :; };')} instances() { echo shop; }; while_stopped() { echo "$1"; }
    systemctl() { case $* in show*sidecar@shop) echo -/optional /bound/shop:/inside:rbind ;; esac; }
    mountpoint() { echo "$mounted" | grep -Fqx "$2"; }`
    const run = (command: string, ...mounted: readonly string[]) =>
      withFunctions(real, `${faked}; ${command}`, {
        settings: root,
        units: root,
        data: '/d',
        backups: '/var/lib/raft-sidecar-backups',
        mounted: mounted.join('\n'),
      })
    const values = (service: string, key: string) =>
      readFileSync(`${root}/${service}@shop.service.d/raft-sidecar-disks.conf`, 'utf8').match(
        RegExp(`(?<=${key}=).*`, 'g'),
      )

    const backups = '/var/lib/raft-sidecar-backups'
    for (const mounted of [[disk, '/bound', backups], []]) {
      assert.equal(run('upgrade', ...mounted).status, 0)
      const paths = ['/bound', '/d', `${disk}%`, `${root}/link`].map((path) => `"${path}/shop"`)
      assert.deepEqual(values('raft-sidecar', 'RequiresMountsFor'), paths.sort())
      assert.deepEqual(values('raft-sidecar', 'AssertPathIsMountPoint'), ['/bound', `${disk}%`].sort())
      for (const service of ['raft-sidecar-backup', 'raft-sidecar-backup-log'])
        assert.deepEqual(values(service, 'AssertPathIsMountPoint'), [backups])
    }
    for (const command of ['install_instance shop', 'replace_data shop --rejoin']) {
      const { status, stdout, stderr } = run(command, '/bound')
      assert.deepEqual([status, stdout], [1, ''])
      assert.match(stderr, /no disk is mounted at .*disk 100%\. Mount/)
    }
    const { stdout, stderr } = run('replace_data shop --rejoin', disk, '/bound')
    assert.equal(stdout, 'reset\n', 'the node does not need the disk of its backups')
    assert.match(stderr, /raft-sidecar-backup@shop cannot start/)
  },
)

/** Installs `shop`, which has a file of tokens already. */
function install(directory: string, ...given: readonly string[]) {
  writeFileSync(`${directory}/tokens`, '')
  return installExactly(directory, `API_TOKENS_FILE=${directory}/tokens`, ...given)
}

/** Installs `shop` with its settings in `directory`. Each step that would change the machine only prints its name. */
function installExactly(directory: string, ...given: readonly string[]) {
  const real = [
    'fail',
    'put',
    'use_name',
    'check_value',
    'agent',
    'saved_value',
    'credential',
    'is_credential',
    'keep_credential',
    'remove_secret',
    'check_application_urls',
    'set_setting',
    'as_service',
    'keep_authorities',
    'application_token_file',
    'provide_application_urls',
    'choose_backup_log',
    'data_directory',
    'drop_in',
    'has_tokens',
    'check_tokens',
    'keep_single_token',
    'install_instance',
  ]
  const faked =
    'check_disks check_settings record_disks install_units write_drop_in provide_application_token systemctl is_outdated restart check_applications'
  const run = [
    `eval "$(sed -n '${real.map((name) => `/^${name}()/,/^}/p`).join('; ')}' "$0")"`,
    ...faked.split(' ').map((name) => `${name}() { echo ${name}; }`),
    'umask 077; setpriv() { false; }; is_held() { false; }; check_systemd() { :; }; find_node() { :; }',
    'check_release() { :; }; data=$settings/data',
    'tokens_file() { echo "$settings/tokens"; }; single_token() { cat "$settings/shop.token" 2>/dev/null || true; }',
    'keep_tokens() { cat "$settings/shop.application-variables"; }',
    'install_instance shop JOIN=127.0.0.1:4000 "$@"',
  ]
  const env = { PATH: process.env.PATH, ...forAgent, settings: directory, package: directory, units: directory }
  return spawnSync('sh', ['-euc', run.join('\n'), script, ...given], { encoding: 'utf8', env })
}

it('--no-restart restarts nothing, and refuses to remove the tokens before any change', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  const { status, stdout } = install(directory, '--no-restart', 'API_TOKENS_FILE=')
  assert.deepEqual([status, stdout], [1, 'check_disks\ncheck_settings\n'])
  const restarts = (given: string) => /^restart$/m.test(install(directory, given).stdout)
  assert.deepEqual(['--no-restart', 'ZONE=a'].map(restarts), [false, true])
})

it('only a new service saves its log unasked, and a choice stays until the next one', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  const after = (given: string) => {
    assert.equal(install(directory, given).status, 0)
    const has = (unit: string) => existsSync(`${directory}/raft-sidecar-backup@shop.${unit}.d/raft-sidecar-log.conf`)
    return ['service', 'timer'].filter(has).join()
  }
  const calls = ['ZONE=a', '--backup-log=every-minute', 'ZONE=b', '--backup-log=never', 'ZONE=c']
  assert.deepEqual(calls.map(after), ['service', 'service,timer', 'service,timer', '', ''])
  assert.equal(after('--backup-log=with-backups'), 'service')
})

it('a new service without tokens is refused before any change, with commands that make them', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  const { status, stdout, stderr } = installExactly(directory, 'ZONE=a')
  assert.deepEqual([status, stdout, readdirSync(directory)], [1, 'check_disks\n', []])
  const [, advice = ''] = /`(.*)` once.* add API_TOKENS_FILE=shop\.tokens/.exec(stderr) ?? assert.fail(stderr)
  const follow = `cd "$directory"; ${advice}; raft-sidecar tokens shop.tokens`
  const listed = withFunctions([], follow.replaceAll('raft-sidecar', '"$node" "$program"'), { directory }).stdout
  assert.match(listed, /^root +operator\napplication +application$/m)
  assert.equal(statSync(`${directory}/shop.tokens`).mode & 0o777, 0o600)
  for (const name of ['API_TOKENS_FILE', 'API_TOKEN_FILE']) {
    assert.match(installExactly(directory, `${name}=${directory}/missing`).stderr, /Cannot read the file/)
    assert.deepEqual(readdirSync(directory), ['shop.tokens'])
  }
})

it('an empty value sets up a new service without tokens, and none is drawn', onLinux, async (t) => {
  for (const given of ['API_TOKENS_FILE=', 'API_TOKEN_FILE=']) {
    const directory = await temporaryDirectory(t)
    assert.equal(installExactly(directory, '--no-restart', given).status, 0)
    assert.match(installExactly(directory, given).stderr, /has no tokens/)
    assert.doesNotMatch(readFileSync(`${directory}/shop.env`, 'utf8'), /TOKEN/)
  }
})

it('a single token sets up a new service, and an empty value does not seem to remove it', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  writeFileSync(`${directory}/single`, '0123456789abcdef')
  for (const given of [`API_TOKEN_FILE=${directory}/single`, 'ZONE=a'])
    assert.equal(installExactly(directory, given).stderr, '')
  assert.match(installExactly(directory, 'API_TOKEN_FILE=').stderr, /Cannot empty API_TOKEN_FILE/)
})

it(
  'an existing service needs no tokens, but the settings of a failed attempt are not a service',
  onLinux,
  async (t) => {
    for (const remains of ['raft-sidecar@shop.service.d/credentials.conf', 'data/shop/metafile']) {
      const directory = await temporaryDirectory(t)
      writeFileSync(`${directory}/shop.env`, '')
      mkdirSync(`${directory}/data/shop`, { recursive: true })
      assert.match(installExactly(directory).stderr, /Cannot set up .* without tokens/)
      mkdirSync(`${directory}/${remains}`, { recursive: true })
      assert.equal(installExactly(directory).status, 0)
    }
  },
)

/** Replaces the data of `shop`. Prints each command of raft-sidecar, and each stop and start, on standard error. */
function replaceData(root: string, given: string, { isActive = false, exitCode = 0 } = {}) {
  const real = ['fail', 'use_name', 'while_stopped', 'is_source', 'restore', 'recover', 'undo', 'replace_data']
  const faked = `${'check_disks find_node record_disks'.replace(/\w+/g, '$&() { :; };')} is_held() { false; }
    data_directory() { echo "$settings/data/"; }; start() { echo start >&2; }
    with_heap() { echo "$*" >&2; return ${exitCode}; }
    systemctl() { if [ "$1" = stop ]; then echo stop >&2; else ${isActive} && { [ $# = 3 ] || echo active; }; fi; }`
  for (const path of ['shop', 'data']) mkdirSync(`${root}/${path}`, { recursive: true })
  writeFileSync(`${root}/shop.env`, '')
  const variables = { settings: root, backups: root, package: root }
  const { status, stderr } = withFunctions(real, `${faked}; cd "$settings"; replace_data shop ${given}`, variables)
  return { status, steps: stderr.replaceAll(root, '').replaceAll('//', '/').trim().split('\n') }
}

it('a restore gets the whole directory of backups, and only the flags that were given', onLinux, async (t) => {
  const root = await temporaryDirectory(t)
  mkdirSync(`${root}/shop`)
  for (const file of ['1.snapshot', '2.snapshot', '3-4.log']) writeFileSync(`${root}/shop/${file}`, '')
  const stepsOf = (given: string) => replaceData(root, `--restore ${given}`).steps
  for (const given of ['', '--paused', '--no-paused', '--until 7', '--listener-at=7', '--keep-as old-1'])
    assert.deepEqual(stepsOf(given), ['stop', `restore --replace /shop ${given}`.trim(), 'start'])
  for (const given of ['copies', '--listener-at 7 copies', '--no-paused 1.snapshot'])
    assert.deepEqual(stepsOf(given), ['stop', `restore --replace ${given}`, 'start'])
})

it('a running node stops only for a restore that has passed a dry run', onLinux, async (t) => {
  const root = await temporaryDirectory(t)
  const restore = (given: string, exitCode = 0) => replaceData(root, `--restore ${given}`, { isActive: true, exitCode })
  const dryRun = 'restore --replace --dry-run copies'
  assert.deepEqual(restore('copies', 65), { status: 65, steps: [dryRun] })
  assert.deepEqual(restore('copies'), { status: 0, steps: [dryRun, 'stop', 'restore --replace copies', 'start'] })
  for (const status of [0, 65]) assert.deepEqual(restore('--dry-run copies', status), { status, steps: [dryRun] })
})

it('--undo rolls back an interrupted command, and otherwise stops nothing and names --recover', onLinux, async (t) => {
  const root = await temporaryDirectory(t)
  for (const given of ['--undo', '--undo old-20300101T140500Z']) {
    const { status, steps } = replaceData(root, given, { isActive: true })
    assert.deepEqual([status, steps.length], [65, 1])
    assert.match(String(steps[0]), /`raft-sidecar-install shop --recover OLD-DIRECTORY`/)
  }
  writeFileSync(`${root}/data/${replacingName}`, '')
  assert.deepEqual(replaceData(root, '--undo'), { status: 0, steps: ['stop', 'reset --undo', 'start'] })
})

it('--recover takes an old directory of the service, and no other directory', onLinux, async (t) => {
  const root = await temporaryDirectory(t)
  const old = 'old-20300101T140500Z'
  for (const path of [`data/${old}`, 'data/other', `copies/${old}`]) mkdirSync(`${root}/${path}`, { recursive: true })
  symlinkSync(`${root}/data`, `${root}/link`)
  const flags = '--without 7 --keep-as old-20310101T000000Z --accept-loss'
  const stepsOf = (given: string) => replaceData(root, `--recover ${given}`).steps
  assert.deepEqual(stepsOf(flags), ['stop', `recover /data/ --replace ${flags}`, 'start'])
  for (const given of [`${old} ${flags}`, `${flags} ${old}/`, `${root}/link/${old} ${flags}`])
    assert.deepEqual(stepsOf(given), ['stop', `recover /data/${old} --replace ${flags}`, 'start'])
  for (const given of [`copies/${old}`, 'old-20290101T000000Z', 'other', '..', "''"])
    assert.match(stepsOf(`${given} ${flags}`).join('\n'), /^[^\n]*is not an old directory[^\n]*$/, given)
})

it('a node learns of backups, and of a disk that may hold some, until they are set aside', onLinux, async (t) => {
  const root = await temporaryDirectory(t)
  const [backups, data] = [`${root}/backups/shop`, `${root}/data`]
  const variables = { backups: `${root}/backups`, name: 'shop', locks: root, RUNTIME_DIRECTORY: `${root}/run`, data }
  const faked = 'missing_disk() { echo "$missing"; }; data_directory() { echo "$data"; }; start() { :; }'
  const run = (command: string, missing = '') =>
    withFunctions(['fail', 'disks_file', 'check_disks', 'look_for_backups', 'begin_empty'], `${faked}; ${command}`, {
      ...variables,
      units: root,
      missing,
    })
  const marks = (missing = '', before = '') => {
    run(`${before}look_for_backups`, missing)
    return readdirSync(`${root}/run`).join()
  }
  assert.deepEqual([marks(), marks('/disk')], ['', 'backups-unknown'])
  for (const directory of [backups, data]) mkdirSync(directory, { recursive: true })
  assert.deepEqual([marks(), marks('', 'find() { false; }; ')], ['', 'backups-unknown'])
  const files = ['.mark', '1.snapshot', '2-3.log']
  for (const file of files) writeFileSync(`${backups}/${file}`, '')
  assert.equal(marks(), 'backups-found')

  assert.match(run('begin_empty', '/disk').stderr, /no disk is mounted/)
  for (const file of ['metafile', 'join-only']) {
    writeFileSync(`${data}/${file}`, '')
    assert.match(run('begin_empty').stderr, /Nothing was changed/)
    rmSync(`${data}/${file}`)
  }
  assert.equal(marks(), 'backups-found')
  for (const _ of ['first time', 'again']) assert.equal(run('begin_empty').status, 0)
  assert.equal(marks(), '')
  assert.deepEqual(
    readdirSync(backups).map((aside) => readdirSync(`${backups}/${aside}`)),
    [files],
  )
})

const hooks = 'APP_URL=http://127.0.0.1:8080/raft'
const listener = 'APP_WEBHOOK_URL=http://127.0.0.1:8080/commands'

soakTest('the URL of a listener reaches the node unchanged, and APP_URL can replace it', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  for (const url of ['http://127.0.0.1/a/', 'http://[::1]:80/a.php?b=%2F%s&c=$PATH&d[]=$(e);f=*!']) {
    assert.equal(install(directory, `APP_WEBHOOK_URL=${url}`).stderr, '')
    assert.equal(readInstance('shop', directory).APP_WEBHOOK_URL, url)
  }
  assert.equal(install(directory, hooks, 'APP_WEBHOOK_URL=').stderr, '')
  assert.equal(readInstance('shop', directory).APP_WEBHOOK_URL, '')
})

soakTest(
  'the application gets an address of its node that it can call, under a name that users do not set',
  onLinux,
  async (t) => {
    const directory = await temporaryDirectory(t)
    const urls = {
      '': 'http://127.0.0.1:4001',
      '10.0.0.1:5001': 'http://10.0.0.1:5001',
      '0.0.0.0:5002': 'http://127.0.0.1:5002',
      '[::]:5003': 'http://127.0.0.1:5003',
      '[::1]:5004': 'http://[::1]:5004',
      'unix:/run/shop.sock': 'unix:/run/shop.sock',
    }
    for (const [listen, url] of Object.entries(urls)) {
      assert.equal(install(directory, `API_LISTEN=${listen}`).stderr, '')
      assert.equal(readFileSync(`${directory}/shop.application-variables`, 'utf8'), `RAFT_DEFAULT_URL=${url}\n`)
    }
  },
)

it('a new application has its variables before the token that lets it start', onLinux, async (t) => {
  const { stdout } = install(await temporaryDirectory(t), 'API_LISTEN=127.0.0.1:5001', hooks)
  assert.ok(stdout.includes(`RAFT_DEFAULT_URL=http://127.0.0.1:5001\nRAFT_${hooks}\n`), stdout)
})

it('an empty APP_URL does not keep a listener out', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  writeFileSync(join(directory, 'shop.env'), `# ${hooks}\r\nAPP_URL=""\r\n`)
  assert.equal(install(directory, listener).status, 0)
})

it('APP_URL=none reaches the node but not the application, and lets a listener follow', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  writeFileSync(join(directory, 'shop.env'), `${hooks}\n`)
  for (const setting of ['APP_URL=none', listener]) {
    assert.equal(install(directory, setting).stderr, '')
    assert.match(readFileSync(`${directory}/shop.env`, 'utf8'), /^APP_URL=none$/m)
    assert.doesNotMatch(readFileSync(`${directory}/shop.application-variables`, 'utf8'), /RAFT_APP_URL/)
  }
})

/** The ways to write a line that the node accepts. */
const forms: Readonly<Record<string, (name: string, value: string) => string>> = {
  export: (name, value) => `export ${name}=${value}\n`,
  'a byte order mark': (name, value) => `\ufeff${name}=${value}\n`,
  'quotes and CRLF': (name, value) => `  ${name} = " ${value}"\r\n`,
  'a colon and CR': (name, value) => `# A comment\r${name}: '${value}'\r`,
  'two lines': (name, value) => `${name}=${value.slice(0, 4)}\\\n${value.slice(4)}`,
}
for (const [form, line] of Object.entries(forms).slice(orInSoak(-1, 0))) {
  it(`the installer reads and replaces a setting with ${form}`, onLinux, async (t) => {
    const directory = await temporaryDirectory(t)
    const saving = (name: string, value: string, ...given: readonly string[]) => {
      writeFileSync(`${directory}/shop.env`, line(name, value))
      return install(directory, ...given).stderr
    }
    const variables = () => readFileSync(`${directory}/shop.application-variables`, 'utf8')
    const url = 'http://127.0.0.1:8080/raft'
    assert.match(saving('APP_URL', url, 'APP_URL=', listener), /has APP_URL/)
    assert.equal(saving('APP_URL', url), '')
    assert.equal(variables(), `RAFT_DEFAULT_URL=http://127.0.0.1:4001\nRAFT_APP_URL=${url}\n`)
    assert.equal(saving('API_LISTEN', '127.0.0.1:5001'), '')
    assert.equal(variables(), 'RAFT_DEFAULT_URL=http://127.0.0.1:5001\n')

    writeFileSync(`${directory}/token`, '0123456789abcdef')
    for (const name of ['MEMBERS', 'APP_SECRET']) {
      assert.equal(saving(name, 'n1=127.0.0.1:4000', `APP_SECRET_FILE=${directory}/token`), '')
      assert.match(readFileSync(`${directory}/shop.env`, 'utf8'), /^(# A comment\r)?JOIN=127.0.0.1:4000\n$/)
    }
  })
}

it('a changed setting leaves one line for it, and every byte of the other lines', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  const file = join(directory, 'shop.env')
  const others = '# Z\xfcrich\r\nJOIN=127.0.0.1:4000\r\nZONES=a\n'
  writeFileSync(file, `ZONE=b\n${others}export ZONE=c`, 'latin1')
  assert.equal(install(directory, 'ZONE=b').stderr, '')
  assert.deepEqual([readFileSync(file, 'latin1'), statSync(file).mode & 0o777], [`ZONE=b\n${others}`, 0o644])
  utimesSync(file, 0, 0)
  assert.equal(install(directory, 'ZONE=b').stderr, '')
  assert.equal(statSync(file).mtimeMs, 0, 'a newer file would restart the node')
})

it('a DATA_DIR that cannot be read is not taken for the default', onLinux, async (t) => {
  const settings = await temporaryDirectory(t)
  writeFileSync(join(settings, 'shop.env'), 'DATA_DIR="/srv/shop\n')
  const real = ['fail', 'use_name', 'agent', 'saved_value', 'data_directory', 'record_disks', 'replace_data']
  const faked = 'check_disks() { :; }; find_node() { :; }; tie_to_disks() { echo changed; }'
  const run = `${faked}; replace_data shop --begin-empty`
  const { status, stdout, stderr } = withFunctions(real, run, { settings, data: '/d' })
  assert.deepEqual([status, stdout], [1, ''])
  assert.match(stderr, /line 1 of .* needs one pair of quotes/)
})

const refusals: readonly (readonly [what: string, saved: string | null, given: string[], message: RegExp])[] = [
  ['both URLs', null, [hooks, listener], /Cannot set both/],
  ['APP_URL beside a saved listener', listener, [hooks], /Cannot set both/],
  ['a listener beside a saved APP_URL', ' APP_URL = "http://127.0.0.1"\r\n', [listener], /has APP_URL/],
  ['a change from APP_URL to a listener in one step', hooks, ['APP_URL=', listener], /first run .* snapshot/],
  ['an empty APP_URL for a node with hooks', hooks, ['APP_URL='], /Give the URL, or APP_URL=none/],
  ['an unknown time for the log', null, ['--backup-log=daily'], /Give --backup-log=never, /],
  ['a URL without a scheme', null, ['APP_WEBHOOK_URL=localhost:8080/a'], /begin the URL with http/],
  ...[' ', '"', "'", '\\', '\n'].map((character): (typeof refusals)[number] => [
    `a URL with ${JSON.stringify(character)}`,
    null,
    [`${listener}${character}x`],
    /special character/,
  ]),
]
for (const [what, saved, given, message] of refusals) {
  it(`the installer refuses ${what} before it changes anything`, onLinux, async (t) => {
    const directory = await temporaryDirectory(t)
    const file = join(directory, 'shop.env')
    if (saved !== null) writeFileSync(file, saved)
    const { status, stdout, stderr } = install(directory, ...given)
    assert.match(stderr, message)
    assert.deepEqual([status, stdout, existsSync(file) ? readFileSync(file, 'utf8') : null], [1, '', saved])
  })
}

it('no refusal of the installer repeats the path, the query or the password of a URL', onLinux, async (t) => {
  const directory = await temporaryDirectory(t)
  const passwords = ['', '/', '#', '?', '@'].map((character) => `http://me:hush${character}hush@127.0.0.1/`)
  const urls = [...passwords, '127.0.0.1/hush', 'http://127.0.0.1/hush?hush hush']
  const slips = ['http://127.0.0.1/hush?a=hush', '--webhook=http://127.0.0.1/hush']
  for (const given of [...urls.map((url) => `APP_WEBHOOK_URL=${url}`), ...slips]) {
    const { status, stderr } = install(directory, given)
    assert.deepEqual([status, stderr.includes('hush')], [1, false], given)
  }
  const withoutName = withFunctions(['fail', 'use_name'], `use_name ${listener}/hush`)
  assert.deepEqual([withoutName.status, withoutName.stderr.includes('hush')], [1, false])
})

const pem = (kind: string) => `-----BEGIN ${kind}-----\nAAAA\n-----END ${kind}-----\n`

it(
  'the service gets a readable copy of an authority without its key, until an empty value removes it',
  onLinux,
  async (t) => {
    const directory = await temporaryDirectory(t)
    const [given, copy] = [join(directory, 'ca.pem'), join(directory, 'shop.app-ca')]
    writeFileSync(given, pem('PRIVATE KEY') + pem('CERTIFICATE'))
    assert.equal(install(directory, `NODE_EXTRA_CA_CERTS=${given}`).stderr, '')
    writeFileSync(given, pem('PRIVATE KEY'))
    assert.match(install(directory, `NODE_EXTRA_CA_CERTS=${given}`).stderr, /give a PEM file with the certificate/)
    assert.equal(install(directory, 'ZONE=a').status, 0)
    assert.equal(readInstance('shop', directory).NODE_EXTRA_CA_CERTS, copy)
    assert.deepEqual([readFileSync(copy, 'utf8'), statSync(copy).mode & 0o777], [pem('CERTIFICATE'), 0o644])
    install(directory, 'NODE_EXTRA_CA_CERTS=')
    assert.equal(readInstance('shop', directory).NODE_EXTRA_CA_CERTS, '')
  },
)

it(
  'an authority that services can read stays in its place, and its change makes the service outdated',
  onLinux,
  async (t) => {
    const settings = await temporaryDirectory(t)
    const [given, env] = [join(settings, 'ca.pem'), join(settings, 'shop.env')]
    writeFileSync(given, pem('CERTIFICATE'))
    writeFileSync(env, '')
    const real = ['put', 'agent', 'check_value', 'set_setting', 'saved_value', 'keep_authorities', 'is_outdated']
    const faked = 'as_service() { "$@"; }; systemctl() { echo 2001-01-01; }'
    const variables = { settings, env, given, units: settings, name: 'shop', credentials: '' }
    const succeeds = (command: string) => withFunctions(real, `${faked}; ${command}`, variables).status === 0
    assert.ok(succeeds('keep_authorities "$given"'))
    assert.equal(readInstance('shop', settings).NODE_EXTRA_CA_CERTS, given)
    for (const file of [given, env]) utimesSync(file, 0, 0)
    assert.equal(succeeds('is_outdated'), false)
    writeFileSync(given, pem('CERTIFICATE').repeat(2))
    assert.equal(succeeds('is_outdated'), true)
  },
)
