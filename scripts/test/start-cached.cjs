// Runs the script that `cached-sidecar.ts` writes beside a copy of this file. The first process that lives long enough
// saves the code that V8 has compiled, and later processes start from it.

const { existsSync, readFileSync, renameSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { setFlagsFromString } = require('node:v8')
const { Script } = require('node:vm')

/** By then a node has started and answered requests. */
const warmUpMs = 2000

const filename = join(__dirname, 'sidecar.js')
const cache = join(__dirname, 'sidecar.cache')
const cachedData = existsSync(cache) ? readFileSync(cache) : undefined
const source = readFileSync(filename, 'utf8').replace(/^#!.*/, '')
const script = new Script(`(function (require) {${source}\n})`, { filename, cachedData })
script.runInThisContext()(require)

// A node of a test ends before optimised code pays off. V8 refuses a cache that was made with other flags, also that of
// Node's own modules. So the flags change after the start, and never in a process that saves the cache.
if (cachedData === undefined) setTimeout(saveCache, warmUpMs).unref()
else setImmediate(() => setFlagsFromString('--no-opt --liftoff-only'))

function saveCache() {
  if (existsSync(cache)) return
  writeFileSync(`${cache}.${process.pid}`, script.createCachedData())
  renameSync(`${cache}.${process.pid}`, cache)
}
