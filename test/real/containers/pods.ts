// The sections on Kubernetes of the manual, in a namespace that enforces the Pod Security level `restricted`.

import assert from 'node:assert/strict'
import { project } from '../../../scripts/build/compile.ts'
import { commitOfRelease } from '../../../scripts/harness/previous-release.ts'
import type { Box } from './engines/box.ts'
import { applicationImage } from './engines/docker.ts'
import { Kubernetes } from './engines/kubernetes.ts'
import { type ContainerOperator, stage, untilPasses } from './operator.ts'
import { ContainerWitness, linesOfClient } from './witness.ts'

const image = 'registry.example.com/raft-sidecar:VERSION'
const backups = 'Back up and restore in Kubernetes'
const rollout = 'kubectl rollout status statefulset/raft-sidecar'

export async function checkPods(operator: ContainerOperator, newBox: (name: string) => Promise<Box>): Promise<void> {
  const sh = (script: string) => operator.sh(script)
  const cli = (node: number, words: string) => sh(`kubectl exec raft-sidecar-${node} -- raft-sidecar ${words}`)
  const witness = new ContainerWitness({ cli, clientLog: () => sh('kubectl logs client') })
  const machineOf = (pod: string) => sh(`kubectl get pod ${pod} --output 'jsonpath={.spec.nodeName}'`)
  const cluster = new Kubernetes(operator.box)

  await stage('Kubernetes starts with three machines', async () => {
    await cluster.start()
    for (const name of ['m1', 'm2', 'm3']) await cluster.add(await newBox(name), [applicationImage])
  })

  await stage('three nodes start, and take writes only after the founding', async () => {
    const [build = '', rest = ''] = operator.block('Kubernetes').split(' && docker push $image\n')
    await sh(build)
    await cluster.load([image])
    await sh(rest)
    await untilPasses(() => assert.rejects(cli(0, 'status'), /"Found the cluster"/))
    await operator.follow('Found the cluster')
    console.log((await cli(0, 'status --wait')).match(/^Data.*/m)?.[0])
    await witness.awaitVoters(3)
    await cluster.apply(podOfApplication('client'))
    await witness.checkWrites()
  })

  async function restore(nodes: number, whileHeld = async () => {}): Promise<void> {
    await operator.follow(backups, 1)
    const pods = () => sh('kubectl get pods --selector app=raft-sidecar')
    await untilPasses(async () => assert.equal((await pods()).match(/Running/g)?.length, nodes))
    await whileHeld()
    await operator.follow(backups, 2)
  }

  async function checkAddresses(nodes: readonly number[]): Promise<void> {
    await untilPasses(async () => {
      const addresses = (await witness.status()).members.map(({ peerAddress }) => peerAddress)
      assert.deepEqual(
        addresses.sort(),
        nodes.map((node) => `raft-sidecar-${node}:4000`),
      )
    })
  }

  await stage('after the loss of all data volumes, no node takes a write until the restore', async () => {
    await witness.checkRestore(
      3,
      () => operator.follow(backups),
      async () => {
        await sh(`kubectl scale statefulset raft-sidecar --replicas 0
          kubectl delete persistentvolumeclaim/data-raft-sidecar-{0,1,2}`)
        const lostMs = Date.now()
        await sh('kubectl scale statefulset raft-sidecar --replicas 3')
        await witness.checkNoCluster(3, /"Back up and restore in Kubernetes"/, lostMs)
        await restore(3)
      },
    )
    await checkAddresses([0, 1, 2])
  })

  await stage('a killed leader comes back', async () => {
    const { leader, term } = await witness.status()
    const name = await machineOf(String(leader?.id))
    const id = await sh(`kubectl get pod ${leader?.id} --output 'jsonpath={.status.containerStatuses[0].containerID}'`)
    const machine = cluster.machines.find((each) => each.name === name) ?? assert.fail()
    await machine.sh(`ctr --namespace k8s.io tasks kill --signal KILL ${id.replace('containerd://', '')}`)
    await untilPasses(async () => assert.ok((await witness.status()).term > term))
    await witness.awaitVoters(3)
    await witness.checkWrites()
  })

  await stage('an update adds the application, and remote workers keep their jobs', async () => {
    const attempts = async () => linesOfClient(await sh('kubectl logs worker')).map((line) => line.attempt ?? line)
    await cluster.apply(podOfApplication('worker', 'work'))
    await untilPasses(async () => assert.deepEqual(await attempts(), [1, 1, 1]))
    await operator.follow('Applications in Pods')
    await witness.checkWrites()
    for (const node of [0, 1, 2]) {
      const lines = linesOfClient(await sh(`kubectl logs raft-sidecar-${node} --container application`))
      assert.deepEqual([lines.length > 0, lines.filter(({ failure }) => failure)], [true, []])
      console.log(`  The first write of the application in raft-sidecar-${node} took ${lines[0]?.tookMs} ms`)
    }
    assert.deepEqual(await attempts(), [1, 1, 1], 'each node was back within 9 s, which needs a quiet machine')
    await sh('kubectl delete pod worker')
  })

  await stage('a drain stops one node but no second one, and status advises commands of Kubernetes', async () => {
    const [first, second] = [await machineOf('raft-sidecar-1'), await machineOf('raft-sidecar-2')]
    const drain = 'kubectl drain --delete-emptydir-data --pod-selector app'
    await sh(`${drain} ${first}`)
    await assert.rejects(sh(`${drain} ${second} --timeout 8s`), /disruption budget/)
    await untilPasses(async () => assert.match(JSON.stringify((await witness.status()).problems), /kubectl get pods/))
    await witness.checkWrites([0, 2])
    await sh(`kubectl uncordon ${first} ${second}; ${rollout}`)
  })

  await stage('a node that has lost its volume joins again', async () => {
    await sh('kubectl delete persistentvolumeclaim/data-raft-sidecar-1 pod/raft-sidecar-1')
    await untilPasses(() => cli(1, 'status --wait'))
    await witness.awaitVoters(3)
    await checkAddresses([0, 1, 2])
    await witness.checkWrites()
  })

  await stage('the cluster grows to five nodes', async () => {
    for (const name of ['m4', 'm5']) await cluster.add(await newBox(name), [image, applicationImage])
    const members = [0, 1, 2, 3, 4].map((node) => `raft-sidecar-${node}:4000`).join()
    await sh(
      `sed -i.three 's/replicas: 3/replicas: 5/; s/value: raft-sidecar-0:.*/value: ${members}/' statefulset.yaml`,
    )
    await sh(`kubectl apply --filename statefulset.yaml\n${rollout}`)
    await witness.awaitVoters(5)
    await witness.checkWrites([0, 1, 2, 3, 4])
  })

  await stage('the Deployment has taken a backup, and a restore returns to the newest one', async () => {
    assert.match(await sh('kubectl logs deployment/raft-sidecar-backup'), /a verified snapshot/)
    const inVolume = 'kubectl exec raft-sidecar-1 -- env DATA_DIR=/data raft-sidecar reset'
    await witness.checkRestore(
      5,
      () => operator.follow(backups),
      () => restore(5, () => assert.rejects(sh(inVolume), /Set DATA_DIR=\/data\/node/)),
    )
  })

  await stage('a Pod without a majority stays ready, so that its application stays in its Service', async () => {
    await sh('kubectl delete pod client; kubectl scale statefulset raft-sidecar --replicas 1')
    await untilPasses(() => assert.rejects(cli(0, 'set price none')))
    // Three failed probes would take this long.
    await assert.rejects(sh('kubectl wait --for condition=Ready=false pod/raft-sidecar-0 --timeout 35s'), /timed out/)
  })

  await sh('kubectl delete --filename backups.yaml')
  for (const release of ['0.12.0', '0.9.0'] as const)
    await stage(`volumes of the manifest of release ${release} keep their data through an update`, async () => {
      const manifest = `${commitOfRelease(release)}:scripts/containers/statefulset.yaml`
      await sh(`kubectl delete --filename statefulset.yaml
        kubectl delete persistentvolumeclaim --all
        git -c safe.directory='*' -C '${project}' show ${manifest} | kubectl apply --filename -
        ${rollout}`)
      await cli(0, 'set release earlier')
      await sh(`kubectl apply --filename statefulset.yaml.three; ${rollout}`)
      await witness.awaitVoters(3)
      for (const node of [0, 1, 2]) assert.equal(await cli(node, 'get release'), '"earlier"')
      assert.equal(await sh(`kubectl exec raft-sidecar-0 -- sh -c 'echo "$MEMBERS"'`), '')
      await checkAddresses([0, 1, 2])
    })
}

function podOfApplication(name: string, ...args: readonly string[]): object {
  const container = {
    name,
    args,
    image: applicationImage,
    env: [{ name: 'RAFT_SIDECAR_URL', value: [0, 1, 2].map((node) => `http://raft-sidecar-${node}:4001`).join() }],
    envFrom: [{ secretRef: { name: 'raft-sidecar' } }],
    securityContext: {
      runAsNonRoot: true,
      allowPrivilegeEscalation: false,
      capabilities: { drop: ['ALL'] },
      seccompProfile: { type: 'RuntimeDefault' },
    },
  }
  const spec = { containers: [container], automountServiceAccountToken: false, restartPolicy: 'Never' }
  return { apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec }
}
