// Prints what the leader sends per command, with 5 members and with 50.

import { type Amount, measureLeader } from '../fleet/traffic.ts'

const loads = [
  { through: 'leader', perSecond: 1000, seconds: 5 },
  { through: 'others', perSecond: 1000, seconds: 5 },
  { through: 'others', perSecond: 20, seconds: 20 },
] as const

export async function printTraffic(): Promise<void> {
  for (const load of loads) {
    const few = await measureLeader({ ...load, members: 5 })
    const many = await measureLeader({ ...load, members: 50 })
    console.log(`\n${load.perSecond} commands of 100 bytes per second through the ${load.through}; per command:`)
    const types = new Set([...few.byType.keys(), ...many.byType.keys()])
    const rows = [...types].map((type) => [type, rowOf(few.byType.get(type), many.byType.get(type))])
    console.table({ ...Object.fromEntries(rows), total: rowOf(few, many) })
  }
}

function rowOf(few: Amount | undefined, many: Amount | undefined) {
  const round = (value = 0) => Number(value.toFixed(3))
  return {
    'messages, 5': round(few?.messages),
    'messages, 50': round(many?.messages),
    'bytes, 5': round(few?.bytes),
    'bytes, 50': round(many?.bytes),
  }
}
