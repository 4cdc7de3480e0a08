// Partitions of each shape, one-way links, loss and delay.

import type { Machine } from '../site/machine.ts'
import { between, type Link, treatments } from '../site/network.ts'
import { type Fault, names, type Scene } from './fault.ts'

type Shape = (scene: Scene) => { readonly what: string; readonly links: readonly Link[]; readonly treatment?: string }

/** Includes machines that join meanwhile. */
function allBut({ cluster }: Scene, ...machines: readonly Machine[]): readonly Machine[] {
  return cluster.machines.filter((machine) => !machines.includes(machine))
}

function apart(scene: Scene, side: readonly Machine[]): Link[] {
  return between(side, allBut(scene, ...side))
}

/** The links of the first member, or all links. */
function troubled(scene: Scene): { readonly where: string; readonly links: readonly Link[] } {
  const [first] = scene.drawn
  if (scene.random.chance(0.5)) return { where: `the links of ${first.id}`, links: apart(scene, [first]) }
  const links = scene.cluster.machines.flatMap((from) => allBut(scene, from).map((to): Link => [from, to]))
  return { where: 'all links', links }
}

const shapes: Readonly<Record<string, Shape>> = {
  isolate: (scene) => ({ what: `${scene.drawn[0].id} is cut off`, links: apart(scene, [scene.drawn[0]]) }),
  split(scene) {
    const side = scene.drawn.slice(0, scene.drawn.length >> 1)
    return { what: `${names(side)} | ${names(scene.drawn.slice(side.length))}`, links: apart(scene, side) }
  },
  bridge({ drawn }) {
    const middle = drawn.length >> 1
    const [left, right] = [drawn.slice(0, middle), drawn.slice(middle + 1)]
    return { what: `only ${drawn[middle]?.id} reaches ${names(left)} and ${names(right)}`, links: between(left, right) }
  },
  /** Each node reaches a majority, and no two reach the same one. Three nodes form a line. */
  ring({ drawn }) {
    const farOf = (i: number) => drawn.slice(i + 2, i === 0 && drawn.length > 3 ? -1 : undefined)
    const links = drawn.flatMap((machine, i) => between([machine], farOf(i)))
    return { what: `${names(drawn)} reach only their neighbours`, links }
  },
  /** The only node that reaches a majority is not the first one, which may lead. */
  star({ drawn: [first, centre, ...rest] }) {
    return { what: `all reach only ${centre.id}`, links: between([first, ...rest], [first, ...rest]) }
  },
  shatter: ({ drawn }) => ({ what: 'no node reaches another one', links: between(drawn, drawn) }),
  'one-way'(scene) {
    const [first] = scene.drawn
    const isDeaf = scene.random.chance(0.5)
    const treatment = scene.random.chance(0.7) ? treatments.mute : treatments.drop
    const links = apart(scene, [first]).filter((link) => link[isDeaf ? 1 : 0] === first)
    const lost = treatment === treatments.mute ? 'data' : 'packets'
    return { what: `all ${lost} ${isDeaf ? 'to' : 'from'} ${first.id} are lost`, links, treatment }
  },
  reset(scene) {
    const { where, links } = troubled(scene)
    return { what: `connections on ${where} are reset`, links, treatment: treatments.reset }
  },
  loss(scene) {
    const { where, links } = troubled(scene)
    const percent = scene.random.pick([3, 10, 30, 60])
    return { what: `${where} lose ${percent} % of the packets`, links, treatment: treatments.lose(percent) }
  },
}

export const networkFaults: readonly Fault[] = [
  ...Object.entries(shapes).map(
    ([name, shape]): Fault => ({
      name,
      group: 'network',
      needs: ['nftables'],
      async run(scene) {
        const { what, links, treatment = treatments.drop } = shape(scene)
        scene.tell(what)
        const heal = scene.cluster.network.treat(links, treatment)
        await scene.last()
        heal()
      },
    }),
  ),
  {
    name: 'flap',
    group: 'network',
    needs: ['nftables'],
    async run(scene) {
      scene.tell('the leader is cut off four times')
      for (let turn = 0; turn < 4; turn++) {
        const heal = scene.cluster.network.treat(
          apart(scene, [scene.cluster.leader ?? scene.drawn[0]]),
          treatments.drop,
        )
        await scene.last(0.25)
        heal()
        await scene.last(0.05)
      }
    },
  },
  {
    name: 'delay',
    group: 'network',
    needs: ['tun'],
    async run(scene) {
      const { where, links } = troubled(scene)
      const delayMs = scene.random.pick([20, 100, 400, 1000])
      scene.tell(`packets on ${where} take ${delayMs / 2} to ${delayMs} ms`)
      const heal = await scene.cluster.network.delay(links, delayMs / 2, delayMs)
      await scene.last()
      await heal()
    },
  },
]
