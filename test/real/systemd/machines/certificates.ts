// Lets the certificates of a running cluster expire, together with their authority.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { until } from '../../../../scripts/harness/until.ts'
import type { Status } from '../../../../src/js/client/client.ts'
import type { Machine } from './machine.ts'
import type { Operator } from './operator.ts'

const run = promisify(execFile)

/** Waits until every machine reports this problem of certificates. Null: until none reports any. */
export async function untilReported(machines: readonly Machine[], wanted: string | null): Promise<void> {
  for (const { name, address } of machines)
    await until(`${name} to report ${wanted ?? 'no problem of certificates'}`, async () => {
      const { problems } = (await (await fetch(`http://${address}:4002/v1/status`)).json()) as Status
      return (problems.find((problem) => problem.name.startsWith('certificate-'))?.name ?? null) === wanted
    })
}

/** `renew` installs the files that the machines have got. Containers share the clock, so this waits for the expiry. */
export async function letExpire(operator: Operator, machines: readonly Machine[], renew: string): Promise<void> {
  // Every node must restart within this time.
  const leftS = 45 * machines.length
  const expiry = delay(leftS * 1000)
  const sign = (options: string) =>
    run('faketime', `-f -${86_400 - leftS} openssl x509 -days 1 ${options}`.split(' '), { cwd: operator.home })
  await sign('-in ca.crt -signkey ca.key -out ca.crt')
  for (const { name } of machines) {
    await sign(`-req -in ${name}.csr -extfile ${name}.ext -CA ca.crt -CAkey ca.key -CAcreateserial -out ${name}.crt`)
    await operator.paste(`machines=${name}; copy ca.crt ${name}.crt`)
  }
  await operator.paste(renew)
  await untilReported(machines, 'certificate-expiring')
  await expiry
  await untilReported(machines, 'certificate-expired')
  await assert.rejects(operator.paste('each "raft-sidecar-install --restart $name"'), /Cannot restart .*expired/)
}
