// `npm install git+…` runs this in a clone of its own, with all packages, and then packs dist/. `npm ci` in a clone
// runs it, too, but needs no build. It is plain JavaScript, because `npm ci --omit=dev` runs it without a compiler.

const { execSync } = require('node:child_process')
const { existsSync } = require('node:fs')

const isOwnInstallation = (process.env.INIT_CWD ?? '').startsWith(process.cwd())
if (!isOwnInstallation && existsSync('node_modules/tsx')) execSync('npm run build', { stdio: 'inherit' })
