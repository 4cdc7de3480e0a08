// The network of a run. This process is the router, in a namespace without any way out. Each machine has a namespace
// and a subnet of its own. Faults hit only forwarded packets, so the run always reaches every machine.

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'

export interface Host {
  readonly id: string
  /** The first three numbers of its addresses. */
  readonly subnet: string
}

export type Link = readonly [from: Host, to: Host]

/** What happens to the packets of a link, for nftables. */
export const treatments = {
  drop: 'drop',
  /** Acknowledgements of TCP pass, so connections stay open, and the other direction works. */
  mute: 'ip protocol tcp ip length > 80 drop',
  reset: 'ip protocol tcp reject with tcp reset',
  lose: (percent: number) => `numgen random mod 100 < ${percent} drop`,
}

/** Returns each packet to the kernel after a delay. Not every kernel has netem, and Node cannot open a TUN device. */
const delayLine = `
import fcntl, heapq, os, random, select, struct, sys, time
low, high = (float(ms) / 1000 for ms in sys.argv[1:])
device = os.open('/dev/net/tun', os.O_RDWR)
fcntl.ioctl(device, 0x400454CA, struct.pack('16sH22x', b'delay', 0x1001))
print('ready', flush=True)
packets = []
while True:
    wait = max(packets[0][0] - time.monotonic(), 0) if packets else None
    if select.select([device], [], [], wait)[0]:
        heapq.heappush(packets, (time.monotonic() + random.uniform(low, high), os.read(device, 65536)))
    while packets and packets[0][0] <= time.monotonic():
        os.write(device, heapq.heappop(packets)[1])
`

export class Network {
  readonly #rules = new Set<readonly string[]>()

  constructor() {
    // The names of namespaces are files in /run, so those of other runs are out of sight.
    execFileSync('mount', ['--no-mtab', '-t', 'tmpfs', 'tmpfs', '/run'])
    writeFileSync('/proc/sys/net/ipv4/ip_forward', '1')
    // A delayed packet comes from another device than its address suggests.
    for (const scope of ['all', 'default']) writeFileSync(`/proc/sys/net/ipv4/conf/${scope}/rp_filter`, '0')
  }

  connect({ id, subnet }: Host): void {
    ip([
      `netns add ${id}`,
      `link add ${id} type veth peer name eth0 netns ${id}`,
      `address add ${subnet}.254/24 dev ${id}`,
      `link set dev ${id} up`,
    ])
    ip(['link set dev lo up', 'link set dev eth0 up'], id)
  }

  /** The host loses its earlier address. */
  setAddress({ id, subnet }: Host, address: string): void {
    ip(['address flush dev eth0', `address add ${address}/24 dev eth0`, `route add default via ${subnet}.254`], id)
  }

  /** The command line that runs a program on the host. `ip netns exec` would keep the disks of all machines mounted. */
  on({ id }: Host, command: readonly string[]): readonly [string, ...string[]] {
    return ['nsenter', `--net=/run/netns/${id}`, ...command]
  }

  /** Returns the function that heals the links. */
  treat(links: readonly Link[], treatment: string): () => void {
    const rules = links.map(([from, to]) => `ip saddr ${from.subnet}.0/24 ip daddr ${to.subnet}.0/24 ${treatment}`)
    this.#rules.add(rules)
    this.#writeRules()
    return () => {
      this.#rules.delete(rules)
      this.#writeRules()
    }
  }

  /** Only one delay can exist at a time. Packets overtake each other. Resolves with the function that ends it. */
  async delay(links: readonly Link[], lowMs: number, highMs: number): Promise<() => Promise<void>> {
    const line = spawn('python3', ['-c', delayLine, String(lowMs), String(highMs)], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const ended = once(line, 'exit')
    await Promise.race([once(line.stdout, 'data'), ended])
    const rules = links.map(([from, to]) => `iif ${from.id} to ${to.subnet}.0/24 lookup 100`)
    ip(['link set dev delay up', 'route add default dev delay table 100', ...rules.map((rule) => `rule add ${rule}`)])
    return async () => {
      ip(rules.map((rule) => `rule delete ${rule}`))
      line.kill('SIGKILL')
      await ended
    }
  }

  #writeRules(): void {
    const chain = ['type filter hook forward priority 0', ...[...this.#rules].flat()].join('\n')
    const input = `table ip faults\ndelete table ip faults\ntable ip faults {\nchain links {\n${chain}\n}\n}\n`
    writeFileSync('/run/faults.nft', input)
    execFileSync('nft', ['--file', '/run/faults.nft'])
  }
}

/** Both directions between each host of one side and each of the other. */
export function between(side: readonly Host[], other: readonly Host[]): Link[] {
  return side.flatMap((a) => other.flatMap((b): Link[] => (a === b ? [] : [[a, b] as const, [b, a] as const])))
}

function ip(commands: readonly string[], namespace?: string): void {
  const enter = namespace === undefined ? [] : [`--net=/run/netns/${namespace}`]
  execFileSync('nsenter', [...enter, 'ip', '-batch', '-'], { input: `${commands.join('\n')}\n` })
}
