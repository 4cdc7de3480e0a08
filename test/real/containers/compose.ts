// The sections on Compose of the manual, and the build of the deb.

import assert from 'node:assert/strict'
import { load } from 'js-yaml'
import { applicationImage } from './engines/docker.ts'
import { type ContainerOperator, stage, untilPasses } from './operator.ts'
import { ContainerWitness } from './witness.ts'

const backups = 'Back up and restore in Compose'

export async function checkCompose(operator: ContainerOperator): Promise<void> {
  const sh = (script: string) => operator.sh(script)
  const cli = (node: number, words: string) => sh(`docker compose exec n${node + 1} raft-sidecar ${words}`)
  const witness = new ContainerWitness({ cli, clientLog: () => sh('docker logs client') })
  const containers = async () => (await sh('docker compose ps --quiet')).split('\n')

  await stage('Compose builds the image from the source, and starts three nodes', async () => {
    await operator.follow('Docker Compose')
    await witness.awaitVoters(3)
    for (const port of [4001, 4011, 4021])
      await sh(`source .env; curl --fail --oauth2-bearer $API_TOKEN http://127.0.0.1:${port}/v1/leader`)
    const { environment } = load(operator.block('Applications without a sidecar', 0, 'yaml')) as { environment: object }
    const variables = Object.entries(environment).map(([name, value]) => `--env ${name}=${value}`)
    const options = `--detach --name client --hostname client --network containers_default ${variables.join(' ')}`
    await sh(`source .env; docker run ${options} ${applicationImage}`)
    await witness.checkWrites()
  })

  await stage('a killed leader comes back', async () => {
    const { leader, term } = await witness.status()
    await sh(`kill -KILL $(docker inspect --format '{{.State.Pid}}' $(docker compose ps --quiet ${leader?.id}))`)
    await untilPasses(async () => assert.ok((await witness.status()).term > term))
    await witness.awaitVoters(3)
    await witness.checkWrites()
  })

  await stage('an update replaces every container, and fails no write', async () => {
    const before = await containers()
    await sh('echo >>../../CHANGELOG.md')
    await operator.follow('Docker Compose', 1)
    assert.equal(new Set([...before, ...(await containers())]).size, 8)
    await witness.checkWrites()
  })

  await stage('a node that has lost its volume joins again, and status advises commands of Docker', async () => {
    await sh('docker compose rm --stop --force n2; docker volume rm containers_n2')
    await untilPasses(async () => assert.match(JSON.stringify((await witness.status()).problems), /docker ps/))
    await sh('docker compose up --detach n2')
    await untilPasses(() => cli(1, 'status --wait'))
    await witness.awaitVoters(3)
    await witness.checkWrites()
  })

  await stage('the service has taken a backup, and a restore returns to the newest one', async () => {
    assert.match(await sh('docker compose logs backup'), /a verified snapshot/)
    await witness.checkRestore(
      3,
      () => operator.follow(backups),
      () => operator.follow(backups, 2),
    )
  })

  await stage('a backup goes through standard output and standard input', async () => {
    await cli(0, 'snapshot - >piped.snapshot')
    assert.match(await sh('docker compose run --rm -T n1 restore - --replace --dry-run <piped.snapshot'), /dry run/)
  })

  async function loseData(): Promise<string> {
    await sh('docker compose rm --stop --force n1 n2 n3; docker volume rm containers_{n1,n2,n3}')
    const lostMs = Date.now()
    await sh('docker compose up --detach')
    return await witness.checkNoCluster(3, /\/backups has backups.*"Back up and restore in Compose"/s, lostMs)
  }

  await stage('after the loss of all data volumes, no node takes a write until the restore', async () => {
    await witness.checkRestore(
      3,
      () => operator.follow(backups),
      async () => {
        await loseData()
        await operator.follow(backups, 2)
      },
    )
  })

  await stage('the copy of the backups is enough after the loss of all volumes', async () => {
    await witness.checkRestore(
      3,
      () => operator.follow(backups),
      async () => {
        await sh('docker compose rm --stop --force; docker volume rm containers_{n1,n2,n3,backups}')
        await operator.follow(backups, 1)
        await operator.follow(backups, 2)
      },
    )
  })

  await stage('a recovery from an old directory undoes a restore', async () => {
    await operator.follow(backups)
    await cli(0, 'set price later')
    await sh('docker stop client')
    for (const node of [1, 2]) await cli(node, 'get price')
    await operator.follow(backups, 2)
    await witness.awaitVoters(3)
    assert.equal(await cli(0, 'get price --timeout 60s'), '"right"')
    const run = 'docker compose run --rm'
    const old = (await sh(`docker compose stop; ${run} n2 reset --list`))
      .match(/old-\w+/g)
      ?.sort()
      .at(-1)
    await sh(`${run} n1 reset; ${run} n3 reset; ${run} n2 recover /data/${old} --replace --accept-loss
      docker compose up --detach`)
    await witness.awaitVoters(3)
    assert.equal(await cli(0, 'get price --timeout 60s'), '"later"')
  })

  await stage('the advised command begins an empty cluster, and keeps the backups', async () => {
    const files = async (path: string) => (await sh(`docker compose exec backup ls ${path}`)).split('\n')
    const advice = await loseData()
    const before = await files('/backups')
    await sh(advice.match(/`(docker compose .*?)`/s)?.[1] ?? assert.fail(advice))
    await witness.awaitVoters(3)
    await cli(0, 'set price new')
    const kept = await files('--recursive /backups')
    assert.deepEqual(
      before.filter((name) => !kept.includes(name)),
      [],
    )
    assert.doesNotMatch(JSON.stringify((await witness.status()).problems), /began-empty/)
  })

  await sh('docker rm --force client; docker compose down --volumes; rm -r backups')
}

export async function checkBuilds(operator: ContainerOperator): Promise<void> {
  await stage('a container builds a deb that runs', async () => {
    await operator.follow('Build the deb in a container')
    await operator.sh(`cd ../../dist/packages; sha256sum --check *.{deb,tar.gz,tgz}.sha256
      dpkg-deb --extract *.deb ../deb; ../deb/usr/bin/raft-sidecar --version`)
  })

  await stage('Dockerfile builds with both builders, and chooses the archive for its processor', async () => {
    const build = 'docker build --file Dockerfile ../../dist/packages'
    await operator.sh(`DOCKER_BUILDKIT=0 ${build}; echo >../../dist/packages/raft-sidecar-0-linux-arm64.tar.gz
      [ $(docker run --rm --entrypoint ls $(${build} --quiet) /opt | wc -l) = 1 ]`)
  })
}
