import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import os, { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { installedRabbitMq } from '../../../../scripts/bench/rabbitmq.ts'
import { installedRestate } from '../../../../scripts/bench/restate.ts'
import { Server } from '../../../../scripts/bench/server.ts'
import { until } from '../../../../scripts/harness/until.ts'

test('the benchmark leaves out a system that is partly installed, and says how to install the rest', (t) => {
  const printed = t.mock.method(console, 'log', () => {})
  const directory = mkdtempSync(join(tmpdir(), 'servers-'))
  t.after(() => rmSync(directory, { recursive: true }))
  for (const name of ['amqplib', '@restatedev/restate-sdk'])
    mkdirSync(join(directory, 'node_modules', name), { recursive: true })
  assert.deepEqual(installedRabbitMq(directory, undefined), [])
  assert.deepEqual(installedRestate(directory, 'counters', undefined), [])
  assert.deepEqual(
    printed.mock.calls.map(({ arguments: [line] }) => /run "(.*)"$/.exec(line)?.[1]),
    [
      `micromamba create -y -p ${directory}/rabbitmq -c conda-forge rabbitmq-server`,
      `npm install --prefix ${directory} @restatedev/restate-server-linux-${process.arch}`,
    ],
  )
})

test('the benchmark offers Restate only where loopback is the only network', (t) => {
  const printed = t.mock.method(console, 'log', () => {})
  const directory = mkdtempSync(join(tmpdir(), 'servers-'))
  t.after(() => rmSync(directory, { recursive: true }))
  for (const name of ['restate-sdk', `restate-server-linux-${process.arch}`])
    mkdirSync(join(directory, 'node_modules/@restatedev', name), { recursive: true })
  const interfaces: Record<string, { internal: boolean }[]> = { lo: [{ internal: true }] }
  t.mock.method(os, 'networkInterfaces', () => interfaces)
  assert.equal(installedRestate(directory, 'counters', undefined).length, 1)
  interfaces.eth0 = [{ internal: false }]
  assert.deepEqual(installedRestate(directory, 'counters', undefined), [])
  assert.match(printed.mock.calls[0]?.arguments[0], /unshare/)
})

test('a server that stops during its start is reported with its output', async (t) => {
  const server = new Server('The broker', { command: ['cat', 'reason'], files: { reason: 'the port is in use' } })
  t.after(() => server.close())
  await assert.rejects(
    server.untilReady(() => false),
    { message: 'The broker stopped:\nthe port is in use' },
  )
})

test('a closed server leaves no process and no files', async () => {
  const server = new Server('The broker', { command: ['sleep', '600'], files: { data: 'a message' } })
  server.close()
  assert.equal(existsSync(server.directory), false)
  await until('the end of the process', () => {
    try {
      return !process.kill(server.pid ?? assert.fail('The server has not started'), 0)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ESRCH') return true
      throw error
    }
  })
})
