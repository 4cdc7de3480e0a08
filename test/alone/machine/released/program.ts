// The program with which the library of release 0.6 has written log.jsonl. It relies on all that an atomic machine does
// differently. Never change it.

function allKinds() {
  return {
    numbers: [0, -0, 0.1, 1e21, Number.NaN, Number.NEGATIVE_INFINITY, -(10n ** 20n)],
    others: ['', 'ü😀\uD800\n"\\]},:', true, null, undefined],
    leaves: [new Date(5), new Date(Number.NaN), Buffer.from('ab'), Uint8Array.of(0, 255)],
    keys: JSON.parse('{"$map":1,"$$":{"b":1,"7":2,"__proto__":{"a":[]}},"":3}'),
    bare: Object.assign(Object.create(null), { $set: {} }),
    collections: new Map([[{ id: 1 }, new Set([[1], Number.NaN, new Map()])]]),
  }
}

const commands = {
  transfer(state, { from, to, cents }, { random, addJob, setTimer, version }) {
    state.wallets.get(from).cents -= cents + (version >= 2 ? state.fee : 0)
    addJob('receipts', { from, code: random() }, { delay: '1s', attempts: 3 })
    setTimer(`remind/${from}`, cents, this.ring, { name: from, left: 0 })
    state.wallets.get(to).cents += cents
    return structuredClone(state.wallets.get(to))
  },
  reopen({ wallets }, { from }, { clearTimer }) {
    const wallet = wallets.get(from)
    wallets.delete(from)
    wallets.set(from, wallet)
    clearTimer(`remind/${from}`)
    return [...wallets.keys()]
  },
  plan(_, { to, cents }, { now, setTimer }) {
    setTimer(to, new Date(now + cents - 50), this.ring, { name: to, left: 2 })
  },
  ring(state, { name, left }, { now, random, setTimer }) {
    state.rings = [...state.rings.slice(-3), `${name} ${now} ${random()}`]
    if (left > 0) setTimer(left === 2 ? name : `${name}/last`, new Date(now - 9), this.ring, { name, left: left - 1 })
    if (name === 'typo') throw new Error('no such wallet')
    return state.rings
  },
  /** It fails, because its result is not JSON. */
  collect(state) {
    state.collected = allKinds()
    return state.wallets
  },
}

function state() {
  return { wallets: new Map(['ada', 'bob'].map((name) => [name, { cents: 1000 }])), rings: [], first: allKinds() }
}

export const first = { state, commands }

export const second = {
  version: 2,
  state,
  commands: { ...commands, fee: ({ fee }) => fee },
  upgrades: {
    2(own, { random, addJob, setTimer }) {
      own.fee = Math.ceil(5 * random())
      addJob('news', own.fee)
      setTimer('upgraded', new Date(0), this.fee)
    },
  },
}
