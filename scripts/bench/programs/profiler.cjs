// Loaded before a program with --require. SIGUSR2 starts a CPU profile, and the next one writes it to BENCH_PROFILES.

const { renameSync, writeFileSync } = require('node:fs')
const { Session } = require('node:inspector/promises')

const path = `${process.env.BENCH_PROFILES}/${process.pid}`
let session = null

process.on('SIGUSR2', async () => {
  if (session === null) {
    session = new Session()
    session.connect()
    await session.post('Profiler.enable')
    await session.post('Profiler.start')
    return
  }
  const { profile } = await session.post('Profiler.stop')
  session.disconnect()
  session = null
  writeFileSync(`${path}.part`, JSON.stringify(profile))
  renameSync(`${path}.part`, path)
})
