// Three nodes on an arm64 that QEMU emulates. With a fitting runtime, they run from the deb. Otherwise they run from
// the npm package on conda-forge's Node.js, which needs libraries that the deb may not need.

import assert from 'node:assert/strict'
import { project, sidecarProgram } from '../../../scripts/build/compile.ts'
import { arm64Node, arm64Root } from './engines/tools.ts'
import { type ContainerOperator, stage, untilPasses } from './operator.ts'

export async function checkArm64({ box }: ContainerOperator, runtime: string | undefined): Promise<void> {
  const root = await arm64Root()
  const home = runtime === undefined ? 'package' : 'usr/lib/raft-sidecar'
  // The default processor has pointer authentication, which QEMU emulates very slowly.
  const qemu = `qemu-aarch64-static -cpu neoverse-n1 -L ${root}`
  const node = `${qemu} ${runtime === undefined ? await arm64Node() : `${home}/runtime/node`}`
  const cli = (number: number, words: string, program = `'${process.execPath}' '${sidecarProgram}'`) =>
    box.sh(`RAFT_SIDECAR_URL=http://127.0.0.1:500${number} ${program} ${words}`)

  await stage(`the ${runtime === undefined ? 'npm package' : 'deb'} serves writes on an emulated arm64`, async () => {
    const options = runtime === undefined ? '--only npm' : `--only deb --node '${runtime}'`
    await box.sh(`cd clone; ln -s '${project}/node_modules' .; SOURCE_DATE_EPOCH=0 npm run package -- ${options}
      rm node_modules; cd ..
      ${runtime === undefined ? 'tar -xf clone/dist/packages/*.tgz' : 'dpkg-deb -x clone/dist/packages/*_arm64.deb .'}`)
    const facts = await box.sh(
      `${qemu} --version | sed -n 1p; ${node} --print '[process.arch, process.version].join()'`,
    )
    assert.match(facts, /^arm64,/m)
    console.log(facts)
    await box.sh(`export MEMBERS=n1=127.0.0.1:5100,n2=127.0.0.1:5200,n3=127.0.0.1:5300 PEER_SECRET=peer_${'A'.repeat(43)}
      for n in 1 2 3; do
        NODE_ID=n$n DATA_DIR=n$n API_LISTEN=127.0.0.1:500$n ${node} ${home}/dist/main.js run >n$n.log 2>&1 &
        echo $! >n$n.pid
      done`)
    for (const number of [1, 2, 3]) await cli(number, 'status --wait 10m')
    await cli(1, 'set greeting hello --timeout 60s', `${node} ${home}/dist/main.js`)
  })

  await stage('the cluster on arm64 survives its leader, and amd64 reads its backup', async () => {
    const leader = await untilPasses(async () => Number(JSON.parse(await cli(1, 'status --json')).leader.id.slice(1)))
    await box.sh(`kill -KILL $(cat n${leader}.pid); rm n${leader}.pid`)
    const other = (leader % 3) + 1
    await cli(other, 'set second write --timeout 60s')
    assert.equal(await cli(other, 'get greeting --timeout 60s'), '"hello"')
    await cli(other, 'snapshot arm64.snapshot')
    assert.match(await cli(other, 'verify arm64.snapshot'), /is intact/)
    await box.sh('kill -KILL $(cat n?.pid)')
  })
}
