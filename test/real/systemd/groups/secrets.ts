// Tokens and the secret of the nodes change while clients write.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { checkClosed } from '../machines/access.ts'
import { commandsOf } from '../manual.ts'
import type { World } from '../world.ts'

export async function checkRotations(world: World): Promise<void> {
  const [n1] = world.machines
  const tokenOf = async (name: string) => (await world.cluster(`secret ${name}`)).trim()
  const means = (token: string, answer: RegExp) =>
    until(`every node to answer ${answer}`, async () =>
      (await world.each(`API_TOKEN=${token} raft-sidecar whoami 2>&1 || true`)).every((text) => answer.test(text)),
    )
  await world.install()
  const pids = await world.pids()
  await world.smoothStep('Add a token, and retire it', async () => {
    world.edit('Add a token')
    await world.follow('Add a token')
    const token = await tokenOf('prometheus')
    delete world.file.tokens
    await world.cluster('apply')
    await means(token, /^prometheus read$/)
    await world.cluster('apply --retire prometheus')
    await means(token, /does not know the token/)
  })
  for (const name of ['application', 'root'])
    await world.smoothStep(`Rotate the token ${name}`, async () => {
      const paste = (at: number) => world.paste(commandsOf('Rotate a token', at).replace('application', name))
      const old = await tokenOf(name)
      await paste(0)
      for (const token of [old, await tokenOf(name)]) await means(token, RegExp(`^${name} `))
      if (name === 'application') {
        await world.refuses('apply --retire application', /application@orders/)
        await world.restartApplications()
      }
      await paste(1)
      await means(old, /does not know the token/)
    })
  await checkClosed(n1)
  assert.deepEqual(await world.pids(), pids, 'tokens change without a restart')

  const secrets = () => world.each('cat /etc/raft-sidecar/orders.secret')
  async function checkRotated(rotate: () => Promise<unknown>): Promise<void> {
    const [old] = await secrets()
    await rotate()
    const [secret = '', ...others] = await secrets()
    assert.match(secret, /^peer_\S+$/)
    assert.notEqual(secret, old)
    assert.deepEqual(others, [secret, secret])
    assert.ok(!(await n1.sh('journalctl --output cat')).includes(secret), 'sudo has not logged the secret')
  }
  await world.smoothStep('Rotate the secret', () => checkRotated(() => world.follow('Rotate the secret')))
  await world.smoothStep('A plain apply finishes a rotation', () =>
    checkRotated(async () => {
      const rotate = `${commandsOf('Rotate the secret')} --yes`
      assert.notDeepEqual(await world.operator.interrupt(rotate, 2), [])
      await world.cluster('apply')
    }),
  )
}
