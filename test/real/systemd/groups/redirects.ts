// docs/examples/cache.mjs under systemd, as docs/webhooks/leadership.md prints it. A second service on the same
// machines runs the same file.

import assert from 'node:assert/strict'
import { load } from 'js-yaml'
import { until } from '../../../../scripts/harness/until.ts'
import { assertAsShown } from '../../../tools/cluster/shown-output.ts'
import type { Machine } from '../machines/machine.ts'
import { commandsOf, outputOf, yamlOf } from '../manual.ts'
import type { World } from '../world.ts'

const heading = 'Run the example under systemd'
const unit = '/etc/systemd/system/application@.service'

export async function checkRedirects(world: World): Promise<void> {
  const [n1] = world.machines
  const startExample = commandsOf(heading, 1)
  async function install(yaml: string, commands: string): Promise<void> {
    world.file = load(yaml) as World['file']
    await world.paste(commandsOf('Run the example under systemd').replace('npx ', ''))
    await world.each(`set -e\n${commands}`)
  }

  await world.step('Run the example', async () => {
    await world.boot()
    await world.each(`rm ${unit}`)
    await install(yamlOf(heading), startExample)
    assertAsShown(await world.paste(commandsOf(heading, 2)), outputOf(heading))
    await checkService(world.members, { name: 'pages', port: 3000 })
    const forged = await fetch(`http://${n1.address}:3000/raft/commands`, { method: 'POST', body: '{"commands":[]}' })
    assert.equal(forged.status, 401, 'the listener needs a signature')
    assert.match(await n1.sh('curl -s 127.0.0.1:4001/v1/leader'), /"unauthorized"/, 'the node needs a token')
  })
  await world.step('A second service finds its own node', async () => {
    const yaml = yamlOf(heading)
      .replace('name: pages', 'name: news')
      .replace('settings:\n', 'settings:\n  API_LISTEN: 0.0.0.0:5001\n')
      .replaceAll(':3000', ':3001')
      .replaceAll(':4000', ':5000')
    await world.each(dropIn('PORT=3001'))
    await install(yaml, startExample.replaceAll('pages', 'news'))
    await checkService(world.members, { name: 'news', port: 3001 })
  })
  await world.step('The redirect leads to the next leader after a power failure', async () => {
    const dead = await leaderOf(world.members, 'pages')
    await dead.losePower()
    await checkService(
      world.members.filter((machine) => machine !== dead),
      { name: 'pages', port: 3000 },
    )
    await dead.boot()
  })
  await world.step("An upgrade keeps an application's own variables", async () => {
    const own = ['PORT=3001', 'RAFT_SIDECAR_URL=http://localhost:5001']
    async function checkKept(): Promise<void> {
      await n1.sh('systemctl daemon-reload && systemctl restart application@news')
      await until('the example to listen', () => n1.sh('curl -s 127.0.0.1:3001/healthz').catch(() => null))
      const variables = (await n1.sh('cat /proc/$(systemctl show -P MainPID application@news)/environ')).split('\0')
      for (const variable of own) assert.ok(variables.includes(variable), variable)
    }
    // This unit starts the program without a shell, and its user has added the variables.
    await n1.sh(`rm -r /etc/systemd/system/application@news.service.d /etc/raft-sidecar/news.application-variables
      sed -i -e '/^ExecStart=/{N;s#.*#ExecStart=/usr/local/bin/%i#}' ${unit}
      sed '/^EnvironmentFile=/i Environment=${own.join(' ')}' ${unit} >/etc/systemd/system/application@news.service`)
    for (const name of ['pages', 'news']) await world.each(`raft-sidecar status --instance ${name} --wait`)
    await n1.sh('raft-sidecar-install --upgrade && grep 5001 /etc/raft-sidecar/news.application-variables')
    await checkKept()
    await n1.sh(`rm /etc/systemd/system/application@news.service && ${dropIn(own.join(' '))}
      cp /usr/lib/raft-sidecar/systemd/application@.service ${unit}`)
    await checkKept()
  })
}

function dropIn(variables: string): string {
  const file = '/etc/systemd/system/application@news.service.d/override.conf'
  return `printf '[Service]\\nEnvironment=${variables}\\n' | install -D -m 644 /dev/stdin ${file}`
}

/** Waits until all these machines name one of them. */
function leaderOf(machines: readonly Machine[], name: string): Promise<Machine> {
  const ask = (machine: Machine) => machine.sh(`raft-sidecar leader --instance ${name} --json`).catch(() => '{}')
  return until(`a leader of ${name}`, async () => {
    const answers = await Promise.all(machines.map(ask))
    return machines.find((machine) => answers.every((answer) => JSON.parse(answer).id === machine.name))
  })
}

/** Each instance sends visits to the leader's instance, and its proposals reach every listener. */
async function checkService(machines: readonly Machine[], { name, port }: { name: string; port: number }) {
  const leader = await leaderOf(machines, name)
  for (const { address } of machines) {
    const visited = await fetch(`http://${address}:${port}/visits`, { method: 'POST' })
    assert.equal(new URL(visited.url).host, `${leader.address}:${port}`)
    assert.match(await visited.text(), /^Visit \d+$/m)
    const answer = await (await fetch(`http://${address}:${port}/pages/home`, { method: 'DELETE' })).text()
    const index = /^Committed at index (\d+)$/m.exec(answer)?.[1] ?? assert.fail(answer)
    for (const machine of machines)
      await until(`the listener of ${machine.name} to get the command`, async () =>
        (await machine.sh(`journalctl --identifier ${name}`)).includes(`Dropped home at index ${index}`),
      )
  }
}
