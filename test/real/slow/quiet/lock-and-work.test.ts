// `lock` and `work` as real processes beside a real node, while the command, its guard, its program or the node dies.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { startFakeSidecar } from '../../../tools/cli/fake-sidecar.ts'
import { useNode } from '../../../tools/cli/real-node.ts'
import { needsLinux } from '../../../tools/platform.ts'

const { cluster, run, ok, items, start } = useNode()
const onLinux = { skip: needsLinux('the /proc') }

/** Ignores SIGTERM, and has a child in its own process group and one in another. Prints the three pids. */
const stubborn = `trap '' TERM; sleep 300 & a=$!; timeout 300 sleep 300 & echo "pids $$ $a $!" >&2; wait`

async function pidsOf(started: { readonly stderr: string }, at = 0): Promise<number[]> {
  const line = await until(() => [...started.stderr.matchAll(/pids ([\d ]+)\n/g)][at]?.[1])
  return line.split(' ').map(Number)
}

function procFile(pid: number | string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}

function isAlive(pid: number): boolean {
  return /\) [^Z]/.test(procFile(pid, 'stat'))
}

/** Waits for the guard among the children of a command that the test has started. */
function guardOf(parent: number | undefined, previous = 0): Promise<number> {
  const isChild = (pid: number) => procFile(pid, 'status').includes(`\nPPid:\t${parent}\n`)
  const isGuard = (pid: number) => pid !== previous && isChild(pid) && procFile(pid, 'cmdline').endsWith('\0guard\0')
  return until(() => readdirSync('/proc').map(Number).find(isGuard))
}

function script(name: string, text: string, mode = 0o755): string {
  const path = join(cluster().directory, name)
  writeFileSync(path, text, { mode })
  return path
}

async function jobIn(queue: string, id: string, state: string) {
  return await until(`${id} to be ${state}`, async () =>
    (await items('job', queue, id)).find((job) => job.state === state),
  )
}

async function restartNode(signal: NodeJS.Signals): Promise<void> {
  await cluster().kill('n1', signal)
  cluster().start('n1')
  await cluster().serve()
}

describe('lock', onLinux, () => {
  it('the program gets its arguments, streams, token and signals, and decides the exit code', async (t) => {
    const program = `trap 'exit 42' TERM; read -r line; echo "$line $1 $RAFT_LOCK $RAFT_FENCING_TOKEN"; read -r line`
    const holder = start(t, 'lock', 'a/b', '--', 'sh', '-c', program, 'sh', '--json $HOME')
    holder.child.stdin.write('hello\n')
    await until(() => holder.stdout !== '')
    const [{ fencingToken }] = await items('locks', 'a/')
    assert.match(await ok('locks'), new RegExp(`^LOCK .*\na/b +${fencingToken} .* n1 .*${holder.child.pid}`))
    assert.match(await ok('sessions'), new RegExp(`n1 .*${holder.child.pid}`))
    for (const wait of ['0', '50ms']) {
      const refused = await run('lock', 'a/b', '--wait', wait, '--', 'true')
      assert.equal(refused.exitCode, 8, refused.stderr)
    }
    holder.child.kill('SIGTERM')
    assert.equal(await holder.exitCode, 42)
    assert.deepEqual([holder.stdout, holder.stderr], [`hello --json $HOME a/b ${fencingToken}\n`, ''])
    assert.equal(await ok('locks'), 'No lock is held\n')
  })

  it('the children of a killed program end before the lock is free', async (t) => {
    const holder = start(t, 'lock', 'orphans', '--', 'sh', '-c', stubborn.replace("trap '' TERM;", ''))
    const pids = await pidsOf(holder)
    process.kill(pids[0] as number, 'SIGKILL')
    await ok('lock', 'orphans', '--', 'true')
    assert.deepEqual(pids.filter(isAlive), [])
    assert.equal(await holder.exitCode, 137)
  })

  it('a revoked lock ends a program that ignores SIGTERM, with exit code 9', async (t) => {
    const holder = start(t, 'lock', 'revoked', '--', 'sh', '-c', stubborn)
    const pids = await pidsOf(holder)
    await ok('unlock', 'revoked')
    await ok('lock', 'revoked', '--', 'true')
    assert.deepEqual(pids.filter(isAlive), [])
    assert.equal(await holder.exitCode, 9)
    assert.equal((await run('unlock', 'revoked')).exitCode, 4)
  })

  it('the lock survives kills of the node and the guard, and outlasts the program of a killed command', async (t) => {
    const holder = start(t, 'lock', 'kept', '--', 'sh', '-c', `trap 'echo heard' WINCH; ${stubborn}; wait`)
    const pids = await pidsOf(holder)
    const before = await items('locks', 'kept')
    const first = await guardOf(holder.child.pid)
    process.kill(first, 'SIGKILL')
    const second = await guardOf(holder.child.pid, first)
    await restartNode('SIGKILL')
    const guard = await guardOf(holder.child.pid, second)
    // The command passes a signal on only after it has told the new guard about the program.
    holder.child.kill('SIGWINCH')
    await until(() => holder.stdout === 'heard\n')

    // A stopped guard shows the order, which would otherwise be a race.
    process.kill(guard, 'SIGSTOP')
    try {
      holder.child.kill('SIGKILL')
      await until(() => holder.child.signalCode)
      assert.equal((await run('lock', 'kept', '--wait', '200ms', '--', 'true')).exitCode, 8)
      assert.deepEqual(await items('locks', 'kept'), before)
      assert.deepEqual(pids.filter(isAlive), pids)
    } finally {
      process.kill(guard, 'SIGCONT')
    }
    await ok('lock', 'kept', '--', 'true')
    assert.deepEqual(pids.filter(isAlive), [])
  })
})

describe('work', onLinux, () => {
  it('a signal that arrives twice lets the program finish', async (t) => {
    await ok('enqueue', 'twice', '0', '--id', 'twice')
    const worker = start(
      t,
      'work',
      'twice',
      '--',
      'sh',
      '-c',
      'echo "pids $$" >&2; until [ -e twice ]; do sleep 0.1; done',
    )
    await pidsOf(worker)
    // Two equal signals could merge into one.
    for (const signal of ['SIGSTOP', 'SIGINT', 'SIGTERM', 'SIGCONT'] as const) worker.child.kill(signal)
    await until(async () => (await items('queue', 'twice'))[0].slots === 0)
    script('twice', '')
    assert.equal(await worker.exitCode, 0)
    assert.equal((await items('job', 'twice', 'twice'))[0].state, 'done')
  })

  it('the output of a program is the result, and the end of its standard error is the error', async (t) => {
    const program = `read -r data; case $data in
      facts) echo "$RAFT_JOB_QUEUE $RAFT_JOB_ID $RAFT_JOB_ATTEMPT $RAFT_JOB_GROUP $RAFT_JOB_TOKEN" ;;
      long) head -c 2000000 /dev/zero ;;
      bad) seq 2000 >&2; printf '\\033[2Jno luck\\n' >&2; exit 3 ;;
      *) echo "$data" ;;
    esac`
    await ok('queue', 'echo', '--attempts', '1')
    const worker = start(t, 'work', 'echo', '--slots', '3', '--raw', '--truncate', '--', 'sh', '-c', program)
    const exact = '{"id":12345678901234567890,"price":1.10}'
    assert.equal(await ok('enqueue', 'echo', exact, '--wait'), `${exact}\n`)
    assert.match(await ok('enqueue', 'echo', 'facts', '--id', 'f', '--group', 'g', '--wait'), /^"echo f 1 g \d+"\n$/)
    const [{ result }] = await items('enqueue', 'echo', 'long', '--wait')
    assert.equal(result, `${'\0'.repeat(128 * 1024)}\n[truncated: the output had 2000000 bytes]`)

    assert.equal((await run('enqueue', 'echo', 'bad', '--id', 'b', '--wait')).exitCode, 10)
    assert.match(
      await ok('jobs', 'echo', '--state', 'failed'),
      /^ID .*\nb +failed .* 1 .*Exit code 3: .*\\u001b\[2Jno luck\n$/,
    )
    assert.match(await ok('job', 'echo', 'b'), /\n {4}2000\n {4}\\u001b\[2Jno luck\n$/)
    assert.equal(await ok('retry', 'echo', 'b'), '1 job of echo will be tried again\n')
    await jobIn('echo', 'b', 'failed')
    worker.child.kill('SIGTERM')
    assert.equal(await worker.exitCode, 0)
    assert.ok(!(worker.stdout + worker.stderr).includes('\u001b'))
    assert.deepEqual(await items('retry', 'echo', '--all'), [{ count: 1 }])
  })

  it('a long output is saved whole, or its job fails without a retry', async (t) => {
    const worker = start(t, 'work', 'sizes', '--', 'sh', '-c', 'read -r size; head -c $size /dev/zero | tr "\\0" x')
    assert.equal((await items('enqueue', 'sizes', '900000', '--wait'))[0].result, 'x'.repeat(900_000))
    const largest = 16 * 1024 * 1024
    for (const [size, reason] of [
      [2_000_000, /MAX_COMMAND_BYTES/],
      [largest, /the sidecar refused/],
      [largest + 1, /its output of 16777217 bytes .* add --truncate$/],
    ] as const) {
      assert.equal((await run('enqueue', 'sizes', `${size}`, '--id', `s${size}`, '--wait')).exitCode, 10)
      const [{ attempts, error }] = await items('job', 'sizes', `s${size}`)
      assert.equal(attempts, 1)
      assert.match(error, /^The handler has succeeded, but /)
      assert.match(error, reason)
      await until(() => new RegExp(`s${size} +attempt 1 +failed: .*--truncate`).test(worker.stdout))
    }
  })

  it('programs end when their job is cancelled, and before the job of a killed worker is free', async (t) => {
    await ok('queue', 'long', '--attempts', '1')
    await ok('enqueue', 'long', '1', '--id', 'a')
    const worker = start(t, 'work', 'long', '--slots', '2', '--', 'sh', '-c', stubborn)
    const first = await pidsOf(worker)
    await ok('enqueue', 'long', '2', '--id', 'b')
    const second = await pidsOf(worker, 1)
    assert.equal(await ok('cancel', 'long', 'a'), 'Cancelled the running job a of long\n')
    await until(() => !first.some(isAlive))
    assert.ok(second.every(isAlive))
    worker.child.kill('SIGKILL')
    assert.equal((await run('enqueue', 'long', '2', '--id', 'b', '--wait')).exitCode, 10)
    assert.deepEqual(second.filter(isAlive), [])
  })

  it('jobs survive a restart of the node and one SIGTERM, and a second one gives them back', async (t) => {
    for (const id of ['quick', 'slow', 'later']) await ok('enqueue', 'stop', '0', '--id', id)
    const program = `trap '' TERM; echo "pids $$" >&2; until [ -e "$RAFT_JOB_ID" ]; do sleep 0.1; done`
    const worker = start(t, 'work', 'stop', '--slots', '2', '--grace', '1h', '--', 'sh', '-c', program)
    const pids = [...(await pidsOf(worker)), ...(await pidsOf(worker, 1))]
    await restartNode('SIGTERM')
    worker.child.kill('SIGTERM')
    await until(async () => (await items('queue', 'stop'))[0].slots === 0)
    script('quick', '')
    assert.equal((await jobIn('stop', 'quick', 'done')).attempts, 1)
    // A signal right after the first one counts as its copy.
    await until(() => {
      worker.child.kill('SIGTERM')
      return worker.stdout.includes('stopped')
    })
    assert.equal((await jobIn('stop', 'slow', 'waiting')).attempts, 0)
    assert.deepEqual(pids.filter(isAlive), [])
    assert.equal(await worker.exitCode, 0)
    assert.deepEqual((await jobIn('stop', 'later', 'waiting')).history, [])
  })

  it('a program learns the name of its job, reports progress, and snoozes without spending an attempt', async (t) => {
    const program = `case $RAFT_JOB_NAME in
      slow) seq -f 'progress %g' 500 >&3; until [ -e reported ]; do sleep 0.1; done; printf 'progress {"n":1.10}' >&3 ;;
      early) echo snooze 2h >&3 ;;
      broken) echo snooze 2h >&3; exit 3 ;;
      mistyped) echo snoze 2h >&3 ;;
      vague) echo snooze soon >&3 ;;
    esac`
    for (const name of ['early', 'broken', 'mistyped', 'vague', 'slow'])
      await ok('enqueue', 'reports', '0', '--id', name, '--name', name, '--attempts', '1')
    const worker = start(t, 'work', 'reports', '--slots', '5', '--', 'sh', '-c', program)
    await until(async () => (await jobIn('reports', 'slow', 'running')).progress === 500)
    script('reported', '')
    await jobIn('reports', 'slow', 'done')
    assert.match(await ok('job', 'reports', 'slow'), /^Progress +\{"n":1\.10\}$/m)
    const { attempts, at, history } = await jobIn('reports', 'early', 'delayed')
    assert.deepEqual([attempts, Date.parse(at) - Date.parse(history[0].endedAt)], [0, 7_200_000])
    await until(() => worker.stdout.includes('early  attempt 1  snoozed'))
    assert.match((await jobIn('reports', 'broken', 'failed')).error, /^Exit code 3/)
    assert.match((await jobIn('reports', 'mistyped', 'failed')).error, /"snoze 2h".*"snooze DURATION"/)
    assert.match((await jobIn('reports', 'vague', 'failed')).error, /Cannot snooze for "soon"/)
  })

  it('--post sends the name, and takes progress and a snooze from headers', async (t) => {
    let finish = () => {}
    const server = await startFakeSidecar(() => (response) => {
      response.writeEarlyHints({ link: '</>; rel=help', 'raft-job-progress': '40' })
      finish = () => response.writeHead(429, { 'raft-job-snooze': '2h', 'raft-job-progress': '60' }).end()
    })
    t.after(() => server.close())
    await ok('enqueue', 'hints', '0', '--id', 'a', '--name', 'paid')
    start(t, 'work', 'hints', '--post', server.url)
    await until(async () => (await jobIn('hints', 'a', 'running')).progress === 40)
    finish()
    const { attempts, progress } = await jobIn('hints', 'a', 'delayed')
    assert.deepEqual([attempts, progress, server.requests[0]?.headers['raft-job-name']], [0, 60, 'paid'])
  })

  it('signals that arrive while a worker ends do not change its exit code', async (t) => {
    const worker = start(t, 'work', 'late', '--', 'true')
    await until(() => worker.stderr.includes('Taking the jobs'))
    const repeating = setInterval(() => worker.child.kill('SIGTERM'), 1)
    t.after(() => clearInterval(repeating))
    assert.equal(await worker.exitCode, 0)
  })

  it('a program that cannot start is reported with the cause, and costs no attempt', async (t) => {
    for (const [program, exitCode, cause] of [
      ['./missing', 127, /no such program/],
      ['echo hello', 127, /each argument separately/],
      [script('plain', 'true', 0o644), 126, /chmod \+x/],
      [script('windows', '#!/bin/sh\r\ntrue\r\n'), 126, /Windows line ends/],
      [script('exotic', '#!/usr/bin/env missing-language\n'), 126, /interpreter missing-language/],
    ] as const) {
      for (const command of ['work', 'lock']) {
        const outcome = await run(command, 'gone', '--', program)
        assert.equal(outcome.exitCode, exitCode)
        assert.match(outcome.stderr, cause)
      }
    }
    const path = script('deleted', '#!/bin/sh\n')
    const worker = start(t, 'work', 'gone', '--', path)
    assert.equal(await ok('enqueue', 'gone', '1', '--wait'), 'null\n')
    rmSync(path)
    await ok('enqueue', 'gone', '2', '--id', 'a')
    assert.equal(await worker.exitCode, 127)
    assert.equal((await jobIn('gone', 'a', 'waiting')).attempts, 0)
  })

  it('--post finishes a job with the body of a 2xx, and otherwise pauses as Retry-After says', async (t) => {
    let isClosed = false
    const server = await startFakeSidecar(({ body }) => {
      if (body === '1.10') return { status: 201, body: { sent: true } }
      if (body === '"broken"') return null
      if (body !== '"hangs"') return { status: 429, body: 'busy', headers: { 'retry-after': JSON.parse(body) } }
      return (response) =>
        response.on('close', () => {
          isClosed = true
        })
    })
    t.after(() => server.close())
    await ok('queue', 'web', '--min-backoff', '10m')
    start(t, 'work', 'web', '--slots', '5', '--post', `${server.url}/mail`)
    assert.equal(await ok('enqueue', 'web', '1.10', '--id', 'é\n1', '--wait'), '{"sent":true}\n')
    assert.deepEqual([server.requests[0]?.path, server.requests[0]?.headers['raft-job-id']], ['/mail', '%C3%A9%0A1'])
    for (const [id, data, hours, error] of [
      ['seconds', '7200', 2, /^HTTP 429: "busy"$/],
      ['date', new Date(Date.now() + 5 * 3_600_000).toUTCString(), 5, /^HTTP 429/],
      ['broken', 'broken', 0, /^No complete answer from http/],
    ] as const) {
      await ok('enqueue', 'web', JSON.stringify(data), '--id', id)
      const job = await jobIn('web', id, 'delayed')
      assert.match(job.error, error)
      assert.equal(Math.round((Date.parse(job.at) - Date.parse(job.history[0].endedAt)) / 3_600_000), hours)
    }
    await ok('enqueue', 'web', 'hangs', '--id', 'hangs')
    await until(() => server.requests.length === 5)
    await ok('cancel', 'web', 'hangs')
    await until(() => isClosed)
  })

  it('--post saves a long answer whole, and --truncate cuts it', async (t) => {
    const text = 'x'.repeat(200_000)
    const server = await startFakeSidecar(() => ({ status: 200, body: text }))
    t.after(() => server.close())
    start(t, 'work', 'whole', '--post', server.url)
    start(t, 'work', 'cut', '--truncate', '--post', server.url)
    assert.equal((await items('enqueue', 'whole', '1', '--wait'))[0].result, text)
    const [{ result }] = await items('enqueue', 'cut', '1', '--wait')
    assert.match(result, /^"x{131071}\n\[truncated: the output had 200002 bytes\]$/)
  })
})
