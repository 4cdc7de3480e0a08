// A Kubernetes cluster in boxes. Each machine has containerd, a kubelet, kube-proxy and local volumes. Nothing in it
// checks permissions, so it must stay in its own network.

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { until } from '../../../../scripts/harness/until.ts'
import type { Box } from './box.ts'
import { pauseImage } from './docker.ts'

const control = '10.77.0.1'
const addressOf = (machine: number) => `10.77.0.1${machine}`
const podsOf = (machine: number) => `10.78.${machine}.0/24`
const allMachines = [1, 2, 3, 4, 5]

export class Kubernetes {
  readonly machines: Box[] = []
  readonly #box: Box

  /** `box` gets the control plane. */
  constructor(box: Box) {
    this.#box = box
  }

  async start(): Promise<void> {
    const box = this.#box
    await box.sh(`ip link add br0 type bridge; ip address add ${control}/24 dev br0; ip link set br0 up
      openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=kube -addext subjectAltName=IP:${control}
      echo token,admin,admin,system:masters >tokens
      kubectl config set-cluster test --server https://${control}:6443 --certificate-authority "$PWD/cert"
      kubectl config set-credentials admin --token token
      kubectl config set-context test --cluster test --user admin; kubectl config use-context test`)
    // Docker runs in this box too, and drops the packets of other bridges.
    await box.sh('iptables --append FORWARD --in-interface br0 --out-interface br0 --jump ACCEPT')
    await box.serve('etcd --unsafe-no-fsync')
    await box.serve(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address ${control}
      --tls-cert-file cert --tls-private-key-file key --token-auth-file tokens --service-cluster-ip-range 10.79.0.0/24
      --service-account-key-file key --service-account-signing-key-file key --service-account-issuer https://${control}
      --kubelet-preferred-address-types InternalIP`)
    await until('the API server', () => box.sh('sleep 1; kubectl get --raw /readyz').catch(() => null))
    const options = '--kubeconfig $KUBECONFIG --leader-elect=false'
    await box.serve(`kube-controller-manager ${options} --root-ca-file cert --flex-volume-plugin-dir /var/lib/flex`)
    await box.serve(`kube-scheduler ${options}`)
    // Answers are cached for as long as in a cluster of kubeadm.
    await box.sh(
      'echo ".:53 {\nkubernetes cluster.local {\nkubeconfig $KUBECONFIG test\nttl 30\n}\ncache 30\n}" >Corefile',
    )
    await box.serve('coredns')
    await box.sh('kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted')
    await this.apply({
      apiVersion: 'storage.k8s.io/v1',
      kind: 'StorageClass',
      metadata: { name: 'local', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
      provisioner: 'kubernetes.io/no-provisioner',
      volumeBindingMode: 'WaitForFirstConsumer',
    })
    console.log(await box.sh('kubelet --version; containerd --version'))
  }

  async apply(...items: readonly object[]): Promise<void> {
    await this.#box.sh(`kubectl apply --filename - <<<'${JSON.stringify({ apiVersion: 'v1', kind: 'List', items })}'`)
  }

  /** Makes a box the next machine of the cluster, with these images of Docker. */
  async add(machine: Box, images: readonly string[]): Promise<void> {
    const number = this.machines.push(machine)
    await this.#connect(machine, number)
    await machine.sh(`echo "version = 2
      [plugins.'io.containerd.grpc.v1.cri']
      sandbox_image = '${pauseImage}'
      restrict_oom_score_adj = true
      disable_apparmor = true
      cni = { bin_dir = '$CNI_PATH', conf_dir = '$PWD/cni' }" >containerd.toml; mkdir cni`)
    const bridge = { type: 'bridge', isDefaultGateway: true, ipam: { type: 'host-local', subnet: podsOf(number) } }
    const write = (name: string, value: object) => writeFile(join(machine.directory, name), JSON.stringify(value))
    await write('cni/pods.conflist', { cniVersion: '0.4.0', name: 'pods', plugins: [bridge] })
    await write('kubelet.json', {
      apiVersion: 'kubelet.config.k8s.io/v1beta1',
      kind: 'KubeletConfiguration',
      authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
      authorization: { mode: 'AlwaysAllow' },
      clusterDNS: [control],
      clusterDomain: 'cluster.local',
      resolvConf: '',
      failSwapOn: false,
      oomScoreAdj: 0,
      maxOpenFiles: Number(await machine.sh('ulimit -Hn')),
      imageGCHighThresholdPercent: 100,
      evictionHard: { 'nodefs.available': '1%' },
      volumePluginDir: '/var/lib/flex',
    })
    await machine.serve('containerd --config containerd.toml')
    await until('containerd', () => machine.sh('ctr version').catch(() => null))
    await this.load([pauseImage, ...images], [machine])
    await machine.serve(`kubelet --config kubelet.json --kubeconfig $KUBECONFIG --node-ip ${addressOf(number)}`)
    await this.apply(...(await Promise.all([...'abcdefg'].map((letter) => volumeOn(machine, letter)))))
    for (const state of ['create', 'condition=Ready'])
      await this.#box.sh(`kubectl wait --for ${state} node/${machine.name} --timeout 5m`)
    // With another value, it would resize a table of the whole machine.
    await machine.serve('kube-proxy --kubeconfig $KUBECONFIG --conntrack-max-per-core 0 --oom-score-adj 0')
  }

  /** Takes the place of a push to a registry, and of the pulls from there. */
  async load(images: readonly string[], machines = this.machines): Promise<void> {
    for (const machine of machines)
      await machine.sh(`docker save ${images.join(' ')} | ctr --namespace k8s.io images import -`)
  }

  async #connect(machine: Box, number: number): Promise<void> {
    const routeTo = (other: number) => `ip route add ${podsOf(other)} via ${addressOf(other)}`
    await this.#box.link(machine)
    await this.#box.sh(`ip link set ${machine.name} master br0 up; ${routeTo(number)}`)
    await machine.sh(`ip address add ${addressOf(number)}/24 dev eth0; ip link set eth0 up
      echo 1 >/proc/sys/net/ipv4/ip_forward; ip route add default via ${control}
      ${allMachines.flatMap((other) => (other === number ? [] : [routeTo(other)])).join('\n')}`)
  }
}

async function volumeOn(machine: Box, letter: string): Promise<object> {
  const path = `/var/lib/volumes/${letter}`
  await machine.sh(`mkdir -p ${path}; mkdir -m 700 ${path}/lost+found`)
  const onMachine = { key: 'kubernetes.io/hostname', operator: 'In', values: [machine.name] }
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: `${machine.name}-${letter}` },
    spec: {
      storageClassName: 'local',
      capacity: { storage: '20Gi' },
      accessModes: ['ReadWriteOnce'],
      local: { path },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [onMachine] }] } },
    },
  }
}
